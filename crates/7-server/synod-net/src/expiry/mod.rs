//! Warns before the certificates of a process expire.
//!
//! `validity.rs` reads the dates, `certificate.rs` decides when to warn, and `monitor.rs` checks all
//! certificates periodically for the log and the metrics.

mod certificate;
mod monitor;
mod validity;

pub use certificate::Certificate;
pub use monitor::CertificateMonitor;
pub use validity::validity;

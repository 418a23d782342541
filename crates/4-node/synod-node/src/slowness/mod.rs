//! A node that is much slower than its peers hands over what it leads (docs/operations/self-tuning.md).
//!
//! Each node judges only itself: `meter.rs` measures it, `exchange.rs` gets the peers' figures, `verdict.rs`
//! compares them, and `handover.rs` acts. The result only decides when a transfer of leadership starts, so
//! safety does not depend on it.

mod exchange;
mod handover;
mod meter;
mod verdict;

pub(crate) use exchange::Slowness;
pub use exchange::SpeedReport;
pub use verdict::SlowPart;

//! The audit log: limits the events that `synod_client::audit` reports, and writes them as JSON lines.

mod file;
mod limits;
mod log;
#[cfg(test)]
mod tests;

pub use file::rotated_path;
pub use log::AuditLog;
pub use synod_client::audit::{Change, Outcome, denied};

//! Measures self-tuning beside fixed settings in virtual time: `cargo xtask sim --tuning`.
//!
//! Safety under self-tuning is checked by the ordinary workloads, whose hosts run it too.

mod cluster;
mod experiments;
mod report;
#[cfg(test)]
mod tests;

pub use report::report;

//! A node's memory budget, and the reservations that connections make in it.

mod account;
mod budget;
mod intake;
mod pool;
mod reservation;
#[cfg(test)]
mod tests;
pub mod thread_cache;

pub use budget::{MemoryBudget, MemoryGauge, MemoryUse};
pub use intake::Intake;
pub use pool::{LARGE_BYTES, SMALL_BYTES};
pub use reservation::{MemoryExhausted, Reservation, Reserve};

//! The cluster time: the wall clock of the majority, by which every member expires and stamps data.
//!
//! `comparison` decides it from the `estimate`s of the members' clocks, and `exchange` sends the messages.

mod comparison;
mod estimate;
mod exchange;
#[cfg(test)]
mod tests;

pub(crate) use comparison::Comparison;
pub use comparison::{ClockSource, ClockStatus};
pub(crate) use exchange::{READING, clock_frame};

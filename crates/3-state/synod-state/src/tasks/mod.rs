//! One partition of a task queue. `partition.rs` moves tasks between states, and `lists.rs` stores them.
//! `index.rs` finds them by ID.

mod index;
mod lists;
mod partition;
#[cfg(test)]
mod tests;

pub use partition::QueuePartition;

//! The machine behind Redis's commands: one partition's keys of all types, on disk.
//!
//! Only a leader runs commands ([`Leader`]). What replicas agree on is their effects: patches to cells, which
//! are bytes under keys ([`Cells`]). So time, chance and Lua cannot make replicas differ, and a follower does
//! next to nothing for a command.
//!
//! From the ground up: `patch`, `cells`; `store`, the cells as the leader sees them; `tree`, collections of
//! cells; `db`, keys; `commands`; `leader`, batches and who waits.

mod cell;
mod cells;
mod commands;
mod db;
mod fail;
mod hashing;
mod head;
mod leader;
mod patch;
mod post;
mod store;
#[cfg(test)]
mod tests;
mod tree;

pub use cells::Cells;
pub use leader::{Answered, Leader, Output};

//! The state machine behind Redis commands: the keys of one partition, stored on disk.
//!
//! Only the leader executes commands ([`Leader`]). The log replicates their effects as patches to cells,
//! which are the records of the storage engine ([`Cells`]). Time, randomness and Lua therefore cannot make
//! replicas diverge, and a follower does little work per command.
//!
//! # Layers
//!
//! A module imports only from the rows below its own and from the modules to its left.
//!
//! | modules | role |
//! |---|---|
//! | `leader`, `export` | batches, receipts, blocking, cross-partition transactions, sites; RDB files |
//! | `commands` | one handler per Redis command |
//! | `db` | keys with their types, expiry and keyspace events |
//! | `merging`, `restore` | the CRDT of merging keys, the change index, links; adapting a restored state |
//! | `long_poll`, `pubsub` | subscriptions and undelivered messages |
//! | `tree`, `system_trees` | collections, as B+trees of cells |
//! | `store` | the leader's cached view of the cells, with undo |
//! | `cells` | applying committed patches on every replica |
//! | `kind`, `error`, `hashing`, `patch`, `cell`, `header`, `settings` | formats and errors |
//! | `inline_vec` | short vectors without an allocation |

pub mod busy;
mod cell;
mod cells;
mod commands;
mod db;
mod error;
pub mod export;
mod hashing;
mod header;
mod inline_vec;
mod kind;
mod leader;
mod long_poll;
mod merging;
mod patch;
mod pubsub;
mod restore;
mod settings;
mod store;
mod system_trees;
#[cfg(test)]
mod tests;
mod tree;

pub use cells::Cells;
pub use leader::{Answered, Leader, Output};
pub use restore::adapt_restored;

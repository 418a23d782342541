//! Gives a statement that runs in several steps, or on several shards, the isolation of one statement.
//!
//! Where it can, a read gets read views that agree (`views.rs`). Otherwise the statement runs, and is
//! repeated if a commit has come between its shards (`overlap.rs`) or between its steps (`rereads.rs`).
//! A routine that cannot be repeated gets locks on the tables that it reads (`locked_copies.rs`).

mod binlog;
mod copies;
mod costs;
mod early_view;
mod leaderless;
mod locked_copies;
mod moved_followers;
mod opening;
mod overlap;
mod program_reads;
mod reads;
mod rereads;
mod reused_keys;
mod views;
mod window_locks;
mod windows;
mod writes;

pub(crate) use costs::MergeCosts;
pub(crate) use early_view::LastSample;
pub(crate) use leaderless::Leaderless;
pub(crate) use moved_followers::MovedFollowers;
pub(crate) use overlap::{Attempts, Check, OVERLAPPED};
pub(crate) use program_reads::KnownReads;
pub(crate) use reads::{Read, ReadState};
pub(crate) use views::Views;
pub(crate) use window_locks::{LockQueue, wait_for_window_lock, window_wait};
pub(crate) use windows::{MAX_DELAY, Windows};
pub(crate) use writes::WriteCheck;

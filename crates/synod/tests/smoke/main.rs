//! The real binary through the quick start, each protocol and a failover. Plain `cargo test` runs these.
//!
//! They need no client, no root and no fixed port, and assert nothing about speed. None can be skipped.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod failover;
mod protocols;
mod quick_start;
mod up;

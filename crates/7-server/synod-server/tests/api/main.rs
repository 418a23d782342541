//! The public API of the server, with real sockets and disks.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod background;
mod cluster;
mod common;
mod etcd_metrics;
mod job_permissions;
mod key_outputs;
mod key_ranges;
mod protocols;
mod single_node;
mod threads;
mod unread;
mod users;

//! Synod as a library: one name for what a program needs to embed a node, to be its client, and to run
//! MapReduce jobs. The binary's command line is not part of it.
//!
//! A program embeds a node with [`server::Server::start`], wraps its handle into
//! [`client::Embedded`], and uses the same [`client::Kv`] as with [`client::Remote`].
//!
//! Its own MapReduce jobs go by name into a value of [`jobs::Jobs`], which runs them in the process, and
//! which [`server::run_worker`] and [`server::submit_with`] are given to run them on a cluster.
//!
//! The API is what these pages document. Hidden names remain only for programs of earlier releases.

// Each module lists its names, and `cargo xtask tidy` checks the lists. The command line imports anything
// else from the crate that defines it.
#![allow(deprecated, reason = "the hidden lists include deprecated aliases")]

pub mod alerts;
#[doc(hidden)]
pub mod backup;
pub mod client;
pub mod files;
pub mod jobs;
pub mod kv;
pub mod plugin;
pub mod registry;
pub mod rpc;
pub mod server;
pub mod tables;
pub mod tasks;
pub mod topics;
pub mod workflows;

pub use synod_base::{ConsensusProtocol, LeaseId, NodeId, Revision, Term};

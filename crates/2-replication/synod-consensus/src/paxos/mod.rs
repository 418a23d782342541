//! Multi-Paxos over a log without gaps. `docs/operations/consensus.md` compares this variant with the papers.
//!
//! A ballot is a `Term`, and an acceptor's promise is its `HardState`. One replica plays all roles:
//!
//! - `proposer`: phase 1. It probes, prepares a ballot, and adopts the best log of a majority;
//! - `leader`: phase 2. It sends accepts, decides, and confirms reads. `progress` is its flow control;
//! - `acceptor`: promises and accepts;
//! - `learner`: hands decided entries to the host, and installs snapshots.
//!
//! `core` holds their state and dispatches input, `accepted` is the log with its durable and decided
//! positions, `output` orders messages after writes, and `message` is the wire format.

mod accepted;
mod acceptor;
mod core;
mod leader;
mod learner;
mod message;
mod output;
mod progress;
mod proposer;

pub(crate) use self::core::PaxosCore;
pub(crate) use self::message::{describe, heartbeat, is_vote};

#[cfg(test)]
mod tests;

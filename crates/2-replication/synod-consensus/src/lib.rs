//! Consensus: the [`Core`] trait, implemented by Raft and by Multi-Paxos.
//!
//! A core is a pure state machine without a disk, socket or clock. Ticks, messages, requests and completed
//! writes go in, and [`Output`] comes out. Hosts call [`new_core`], and depend on neither protocol: they
//! store the [`Membership`], which names it, and inspect messages only with [`heartbeat`], [`is_vote`] and
//! [`describe`].

pub mod core;
mod describe;
mod epoch;
mod in_flight;
mod limits;
mod log;
pub mod membership;
mod paxos;
mod quorum;
mod raft;
mod removal;
mod start;
mod switch;

pub use synod_base::ConsensusProtocol;

pub use crate::core::*;
pub use crate::describe::{Description, Heartbeat, describe, heartbeat, is_vote};
pub use crate::epoch::Epoch;
pub use crate::membership::MembershipError;
pub use crate::switch::new_core;

#[cfg(test)]
mod tests;

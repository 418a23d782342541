//! The ground floor: what every other crate of Synod may use.
//!
//! Identifiers and positions (newtypes, so no signature takes two bare integers), virtual time,
//! the byte codec of everything we store or send between nodes, checksums, addresses as people write
//! and read them, the `Disk` trait with its real and its virtual implementation, and the named limits.
//!
//! Nothing here knows consensus, state or sockets.

pub mod address;
pub mod checksum;
pub mod codec;
pub mod disk;
pub mod grpc_timeout;
pub mod ids;
pub mod limits;
pub mod log_entry;
pub mod position;
pub mod protocol;
pub mod readable;
pub mod time;
pub mod units;
pub mod wire;

pub use codec::{DecodeError, Decoder, Encoder};
pub use ids::{ClusterId, GroupId, LeaseId, NodeId, ProposalId};
pub use log_entry::{Entry, EntryKind, HardState, LogStart};
pub use position::{LogIndex, Revision, Term};
pub use protocol::ConsensusProtocol;
pub use time::Instant;
pub use wire::Wire;

//! The base types that every other Synod crate may use.
//!
//! Identifiers and positions (newtypes, so that no signature takes two bare integers), virtual time, the
//! codec for stored and peer data, checksums, address parsing, the `Disk` trait with its real and virtual
//! implementations, and shared limits.
//!
//! Nothing here knows consensus, state or sockets.

pub mod address;
pub mod backoff;
pub mod checksum;
pub mod codec;
pub mod disk;
pub mod grpc_timeout;
pub mod histogram;
pub mod ids;
pub mod interrupt;
pub mod json_members;
pub mod limits;
pub mod log_entry;
pub mod memory;
mod mutex;
pub mod position;
pub mod protocol;
pub mod readable;
pub mod request_stats;
pub mod secret_tables;
pub mod sort;
pub mod teams;
pub mod thread_times;
pub mod time;
pub mod units;
pub mod utf16;
pub mod version;
pub mod wire;

pub use backoff::Backoff;
pub use codec::{DecodeError, Decoder, Encoder};
pub use ids::{ClusterId, GroupId, LeaseId, NodeId, ProposalId};
pub use interrupt::Interrupt;
pub use log_entry::{Entry, EntryKind, HardState, LogStart};
pub use memory::{MemoryBudget, MemoryUse};
pub use mutex::lock;
pub use position::{LogIndex, Revision, Term};
pub use protocol::ConsensusProtocol;
pub use time::Instant;
pub use version::FormatVersion;
pub use wire::Wire;

//! How nodes talk: framed TCP, one connection per direction. Each node dials its peers and sends on
//! the connections it dialled; what it accepted it only reads. State transfers have a second connection.
//! Direct reads have a third, which also carries their answers (`read_link.rs`).
//!
//! ```text
//! frame    length u32 | crc32c of the body u32 | body
//! first    the dialler's `Hello`, answered by a `HelloAnswer`; then only frames, one way
//! ```
//!
//! All of it may be within TLS. The greeting is the same there: a certificate says who may take part, not
//! which node it is.
//!
//! A frame's body belongs to `synod-node`. Nothing here trusts the other side: a length is checked
//! before anything is allocated for it, a header alone reserves no memory, a connection that does
//! not say who it is in time is closed, and one bad frame ends its connection, never the node.

mod auto_join;
mod capacity;
mod dialer;
mod directories;
mod duplicate;
mod error;
mod frame;
mod gossip;
mod hello;
mod identify;
mod incoming;
mod join;
mod link;
mod outdated;
mod own_address;
mod probe;
mod read_link;
mod reads;
mod registry;
mod replace;
mod send_queue;
mod starting;
mod token_exchange;
mod transport;
mod wire;
mod write_buffer;

pub(crate) use auto_join::request_addition;
pub(crate) use capacity::Capacity;
pub(crate) use dialer::Dialer;
pub(crate) use directories::Directories;
pub(crate) use duplicate::{find_running_member, refuse_running_copy};
pub(crate) use gossip::{Gossip, GossipClient};
pub(crate) use hello::{JoinAnswer, Local, Topic};
pub(crate) use identify::{Occupant, identify};
pub(crate) use incoming::{Connection, FramePermit, HELLO_TIMEOUT, Listener};
pub(crate) use join::{check_founder, join_cluster, recorded_directories, wait_for_founders};
pub(crate) use own_address::{AddressCheck, report_foreign_callers};
pub(crate) use probe::is_healthy;
pub(crate) use reads::DirectReads;
pub(crate) use registry::fetch_registry;
pub(crate) use replace::{Replacer, request_replacement};
pub(crate) use starting::refuse_all;
pub(crate) use token_exchange::fetch_authority;
pub(crate) use transport::Transport;

use std::sync::Arc;

use bytes::Bytes;
use synod_base::NodeId;
use tokio::sync::oneshot;

/// What the peer port has for the node's loop.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// A frame arrived. `permit` frees its connection's window when it is dropped.
    Frame { from: NodeId, body: Bytes, connection: Arc<Connection>, permit: FramePermit },
    /// A peer said hello and where it can be reached.
    Connected { from: NodeId, peer_url: String },
    /// Frames to this peer were lost, or cannot be sent.
    Unreachable(NodeId),
    /// A connection has just closed, and its address refuses new ones: the peer's process has ended.
    Refused(NodeId),
    /// A peer was refused, because its data directory has an older format than the cluster.
    Outdated(NodeId),
    /// A member that joins asks who is there.
    Join(oneshot::Sender<JoinAnswer>),
}

/// Events that may wait for the node's loop.
pub(crate) const PEER_EVENTS_WAITING: usize = 4096;

#[cfg(test)]
mod tests;

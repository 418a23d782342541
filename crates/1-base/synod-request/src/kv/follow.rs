//! The requests with which `synod move` makes the key-value store a copy of an etcd. They need format 5, and
//! each is safe to repeat.

use std::collections::BTreeMap;

use synod_base::{LeaseId, Revision, wire};
use thiserror::Error;

use super::{Event, EventKind, KeyValue};
use crate::auth::AuthCommand;

/// The gRPC method that takes a [`FollowCommand`], and returns a [`FollowResult`].
pub const FOLLOW_PATH: &str = "/synod.v1.Move/Etcd";

/// Synod's table catalog. A copy of it would name the nodes of another cluster.
pub const UNMOVABLE_PREFIX: &str = "synod/tables/";

/// The `min_create_revision` of a range that asks for the keys copied so far. It filters nothing.
pub const LISTS_PARTIAL_COPY: Revision = Revision(i64::MIN);

/// A request of `synod move`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowCommand {
    /// Never enters the log.
    Status,
    /// Makes an unused store read-only, or takes over from an earlier follower.
    Begin { source: u64, follower: u64 },
    /// A follower numbers its steps from 1.
    Apply { follower: u64, sequence: u64, step: Step },
    /// Makes the store writable if it is complete at this revision.
    Finish {
        revision: Revision,
        /// All leases of the source, with their TTLs in seconds.
        leases: BTreeMap<LeaseId, i64>,
        /// Create users and roles, which replace those of the same names.
        users: Vec<AuthCommand>,
    },
}

/// The next part of the source's history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Step {
    /// In order. They may add to the store's last revision only while the copy is partial.
    pub events: Vec<Event>,
    /// The TTLs of their leases in seconds, as far as the source still has them.
    pub leases: BTreeMap<LeaseId, i64>,
    /// Raises the compacted revision, and the store's revision with it if that is lower.
    pub compacted: Revision,
    /// The new [`Position::partial`].
    pub partial: Option<u32>,
}

/// What is stored about a move, in the same batch as its events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Position {
    /// The source's cluster ID.
    pub source: u64,
    /// Chosen at random by the one process whose steps are accepted.
    pub follower: u64,
    /// Its last step.
    pub sequence: u64,
    /// Set while the store is in a state that the source never had: the source's sub revision of the last
    /// event that was copied.
    pub partial: Option<u32>,
    pub is_finished: bool,
}

/// The store after a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowStatus {
    pub position: Position,
    pub revision: Revision,
    pub compacted: Revision,
}

/// Why a request changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum FollowRefusal {
    #[error("following an etcd needs format 5; run `synod upgrade finish` first")]
    OldFormat,
    #[error(
        "Synod's key-value store has been written to, so it cannot take etcd's revisions; start a \
         new cluster, and move etcd before you use other features (see docs/guides/moving.md)"
    )]
    Used,
    #[error("Synod does not follow an etcd; run `synod move follow` first")]
    NotFollowing,
    #[error("Synod has a copy of another etcd cluster; check the URL")]
    OtherSource,
    #[error("another `synod move follow` has taken over")]
    Replaced,
    #[error("Synod is not at etcd's revision; check that `synod move follow` is running")]
    OtherRevision,
    #[error("Synod cannot store etcd's data: {0}")]
    Invalid(String),
}

/// The answer to every [`FollowCommand`]. Once the move is finished, all of them only return the status.
pub type FollowResult = Result<FollowStatus, FollowRefusal>;

wire!(struct KeyValue { key, create_revision, mod_revision, version, value, lease });
wire!(enum EventKind { 0 => Put, 1 => Delete });
wire!(struct Event { kind, kv });
wire!(struct Step { events, leases, compacted, partial });
wire!(struct Position { source, follower, sequence, partial, is_finished });
wire!(struct FollowStatus { position, revision, compacted });
wire!(enum FollowCommand {
    0 => Status, 1 => Begin { source, follower }, 2 => Apply { follower, sequence, step },
    3 => Finish { revision, leases, users },
});
wire!(enum FollowRefusal {
    0 => OldFormat, 1 => Used, 2 => NotFollowing, 3 => OtherSource, 4 => Replaced,
    5 => OtherRevision, 6 => Invalid(why),
});

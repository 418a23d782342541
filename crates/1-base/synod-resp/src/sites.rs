//! The messages that replicate merging keys between sites (`docs/formats/sites.md`).
//!
//! Each partition replicates with the partition of the same index at the other site, and has its own
//! [`SiteId`], change numbers and links. Every request may be repeated, delayed or lost.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::wire;

/// Identifies one partition of one site as a writer. It is random, and a restore assigns a new one.
pub type SiteId = u64;

/// Identifies a link at both of its ends. It is random, and a new one restarts replication from the
/// beginning.
pub type LinkId = u64;

/// For each site, the change number up to which its whole state has been merged.
pub type VersionVector = BTreeMap<SiteId, u64>;

/// The error for a request that needs [`SiteRequest::Name`] first.
pub const NOT_A_SITE: &str = "this cluster is not a site; run `synod sites init NAME` first";

/// A prefix has local conditions if it is also declared with this suffix. That entry adds no merging key, so
/// versions without the option store and relay it like any other.
pub const LOCAL_CONDITIONS_SUFFIX: &str = "\0local";

/// A request to a partition leader. Each variant names its response.
#[derive(Clone, PartialEq, Debug)]
pub enum SiteRequest {
    /// `Status`. Also allowed before `Name`.
    Status,
    /// `Done`. Makes the partition part of a site. The name can change only while there are no links.
    Name(String),
    /// `Done` or `Pending`. Adds merging prefixes, unless an existing key matches a new one.
    Declare { prefixes: BTreeSet<Bytes>, is_dry_run: bool },
    /// `Done`. Creates this end of a link to the named site.
    Link { link: LinkId, name: String, site: SiteId },
    /// `Done`. Removes this end of the link to the named site, if there is one.
    Unlink(String),
    /// `Cursor`: how far this end has merged the other's changes.
    Cursor(LinkId),
    /// `Batch`: the changes after a position. Waits up to a second while there are none and the
    /// partition's [`Batch::version`] equals `version`.
    Read { link: LinkId, after: Position, version: Option<u64> },
    /// `Cursor` or `Pending`. Merges the batch if it starts at the cursor, and otherwise ignores it.
    Merge(Batch),
    /// `Progress`, with the entry of the version vector for this site.
    Progress(SiteId),
}

/// A partition leader's response to a [`SiteRequest`].
#[derive(Clone, PartialEq, Debug)]
pub enum SiteResponse {
    Done,
    /// A new prefix or a large key needs further steps. Repeat the request to continue.
    Pending,
    Status(PartitionStatus),
    Cursor(Position),
    Batch(Batch),
    Progress(Progress),
}

/// A position in a partition's changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// The random ID of a leader that had reached the number. It reveals data that was rolled back.
    pub epoch: u64,
    pub number: u64,
}

/// The current state of the elements whose last change is after `after` and at most `up_to`, except for
/// those that the receiver itself has sent.
#[derive(Clone, PartialEq, Debug)]
pub struct Batch {
    pub link: LinkId,
    pub after: Position,
    pub up_to: Position,
    /// The sender's cursor into the receiver's changes.
    pub cursor: Position,
    pub prefixes: BTreeSet<Bytes>,
    /// In the order of their change numbers.
    pub changes: Vec<Change>,
    /// Whether the sender has no later changes.
    pub is_complete: bool,
    /// Empty unless the batch is complete and the sender has merged a complete batch from this link.
    pub seen: VersionVector,
    /// Changes whenever `cursor`, `prefixes` or `seen` would.
    pub version: u64,
    /// The sender's clock, in Unix milliseconds.
    pub time_ms: u64,
}

/// The state of a key's string value and deadline, or of one of its members.
#[derive(Clone, PartialEq, Debug)]
pub struct Change {
    pub db: u32,
    pub key: Bytes,
    /// Empty for the value and deadline. Otherwise 1 (hash), 2 (set) or 3 (sorted set), and the name.
    pub member: Bytes,
    pub state: Bytes,
}

/// What `SYNOD.SYNC`, `SYNOD.SEEN` and `SYNOD.AWAIT` need.
#[derive(Clone, PartialEq, Debug)]
pub struct Progress {
    pub site: SiteId,
    pub last_number: u64,
    pub seen: u64,
    /// By the name of a linked site, up to which number it has acknowledged this partition's changes.
    pub acknowledged: BTreeMap<String, u64>,
}

/// A partition's replication state.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PartitionStatus {
    /// Empty if the partition is not part of a site.
    pub name: String,
    pub site: SiteId,
    pub prefixes: BTreeSet<Bytes>,
    pub last_number: u64,
    /// The rows in the change index: one for each merging key and member, including deleted ones.
    pub elements: u64,
    /// The elements that still record a deleted or overwritten write.
    pub tombstones: u64,
    pub links: Vec<LinkStatus>,
}

/// One end of a link.
#[derive(Clone, PartialEq, Debug)]
pub struct LinkStatus {
    pub link: LinkId,
    /// The other site.
    pub name: String,
    pub site: SiteId,
    /// The changed elements that have not been sent.
    pub unsent: u64,
    /// The tombstones that are kept because the other site has not acknowledged them.
    pub held_tombstones: u64,
    /// The time since this end last had all changes of the other. An idle link confirms it every second.
    pub lag_ms: u64,
    /// How far the other site's clock was ahead in its last batch, less the time in transit.
    pub clock_offset_ms: i64,
}

wire!(enum SiteRequest {
    0 => Status, 1 => Name(name), 2 => Declare { prefixes, is_dry_run },
    3 => Link { link, name, site },
    4 => Unlink(name), 5 => Cursor(link), 6 => Read { link, after, version }, 7 => Merge(batch),
    8 => Progress(site),
});
wire!(enum SiteResponse {
    0 => Done, 1 => Pending, 2 => Status(status), 3 => Cursor(position), 4 => Batch(batch),
    5 => Progress(progress),
});
wire!(struct Position { epoch, number });
wire!(struct Batch {
    link, after, up_to, cursor, prefixes, changes, is_complete, seen, version, time_ms,
});
wire!(struct Change { db, key, member, state });
wire!(struct Progress { site, last_number, seen, acknowledged });
wire!(struct PartitionStatus { name, site, prefixes, last_number, elements, tombstones, links });
wire!(struct LinkStatus { link, name, site, unsent, held_tombstones, lag_ms, clock_offset_ms });

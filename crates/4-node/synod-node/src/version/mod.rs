//! The cluster's format: what every member can read, and so what any may store or send.
//!
//! A new cluster starts with the newest format. In an upgraded one, `synod upgrade finish` raises it in three
//! steps, each of which can be repeated:
//!
//! 1. Every member confirms that it supports the format (`poll.rs`).
//! 2. Every member records it in its data directory, which older releases then refuse.
//! 3. A log entry sets it, unless a member was added meanwhile.
//!
//! Partitions do not wait for the coordination group's log. Without step 2, a member could store their new
//! commands and still be rolled back.
//!
//! Releases up to format 4 stored no cluster format. Such a cluster has format 4 once all its members were
//! seen to support it, because none of them could go back.

mod poll;

use std::collections::BTreeSet;
use std::time::Duration;

use synod_base::{ConsensusProtocol, FormatVersion, Instant, NodeId, ProposalId};
use synod_state::kv::{KeyRange, Kv, RangeRequest};
use synod_storage::engine::{EngineError, EngineRead, Space, WriteBatch};

use crate::boot::BOOTSTRAP;
use crate::meta;
use crate::node::Node;
use crate::request::{Response, UpgradeRefusal};
pub(crate) use poll::{CONFIRMATION, Goal, POLL, Poll};

/// What a node knows about formats, besides the replicated state.
#[derive(Default)]
pub(crate) struct Versions {
    /// The peers that were seen to support format 4 or later.
    pub with_format_4: BTreeSet<NodeId>,
    all_have_format_4: bool,
    /// A peer has seen that, perhaps before a member went down.
    is_format_4_reported: bool,
    next_detection: Instant,
    /// The members that were refused because their data directories have format 4.
    older: BTreeSet<NodeId>,
    pub poll: Option<Poll>,
    /// What the executor has recorded in the data directory since the node started.
    stored: FormatVersion,
    /// Until the end of the turn: what the executor is to record.
    pub to_store: Option<FormatVersion>,
}

impl Versions {
    pub fn load(engine: &dyn EngineRead, kv: &Kv, now: Instant) -> Result<Self, EngineError> {
        let all_have_format_4 = engine.get(Space::Local, FORMAT_4)?.is_some() || has_marker(kv)?;
        // By then, the comparison of clocks has shown the format of most peers.
        let next_detection = now + DETECTION_INTERVAL;
        Ok(Versions { all_have_format_4, next_detection, ..Versions::default() })
    }
}

impl Node {
    /// The cluster's format, as far as this node knows.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        match self.state.applied.format {
            Some(format) => format,
            None if self.versions.all_have_format_4 => FormatVersion::V4,
            None => FormatVersion::V3,
        }
    }

    /// The protocol that this node's replica of the coordination group runs.
    #[must_use]
    pub fn protocol(&self) -> ConsensusProtocol {
        self.consensus.core.protocol()
    }

    /// The executor has carried out [`Effects::store_format`](crate::Effects::store_format).
    pub fn on_format_stored(&mut self, format: FormatVersion) {
        self.wake_coordination();
        self.versions.stored = self.versions.stored.max(format);
    }

    /// A peer was refused because it has format 4. An initial member that has reached no other at its first
    /// start assumes the newest format. If all others turn out to be older, that format cannot have had a
    /// majority, and this node durably takes theirs. Returns whether it has.
    pub fn on_older_peer(&mut self, peer: NodeId) -> Result<bool, EngineError> {
        self.wake_coordination();
        let (applied, older) = (&mut self.state.applied, &mut self.versions.older);
        let has_taken_part = self.consensus.core.status().last_index > BOOTSTRAP.index;
        if has_taken_part || applied.format.is_none() || !applied.members.contains_key(&peer) {
            return Ok(false);
        }
        older.insert(peer);
        if applied.members.keys().any(|id| *id != self.config.node && !older.contains(id)) {
            return Ok(false);
        }
        let mut batch = WriteBatch::default();
        batch.delete(Space::Meta, meta::FORMAT);
        self.state.engine.write(batch)?;
        self.state.engine.persist()?;
        applied.format = None;
        Ok(true)
    }

    pub(crate) fn apply_format(&mut self, id: ProposalId, format: FormatVersion, on: &[NodeId]) {
        let applied = &mut self.state.applied;
        if applied.members.keys().all(|member| on.contains(member)) {
            applied.format = applied.format.max(Some(format));
            self.state.has_unsaved_members = true;
        }
        let result = applied.format.filter(|own| *own >= format).ok_or(UpgradeRefusal::MemberAdded);
        if let Some(token) = self.consensus.proposals.finish(id) {
            self.reply(token, Ok((self.header(), Response::Upgrade(result))));
        }
    }

    pub(crate) fn detect_format_4(&mut self, now: Instant) {
        let (members, me) = (&self.state.applied.members, self.config.node);
        if self.format() >= FormatVersion::V4 || !members.contains_key(&me) {
            return;
        }
        let peers = members.keys().copied().filter(|id| *id != me);
        let is_seen = |id: &NodeId| self.versions.with_format_4.contains(id);
        if self.versions.is_format_4_reported || peers.clone().all(|id| is_seen(&id)) {
            self.record_format_4();
        } else if self.versions.next_detection <= now {
            let voters = &self.state.applied.membership.voters;
            let asked = Vec::from_iter(peers.filter(|id| !is_seen(id) || voters.contains(id)));
            self.versions.next_detection = now + DETECTION_INTERVAL;
            match has_marker(&self.state.kv) {
                Ok(true) => self.record_format_4(),
                Ok(false) => asked.into_iter().for_each(|peer| self.ask_format(peer, 0)),
                Err(error) => self.stop_on(error),
            }
        }
    }

    /// Afterwards, a member that is down does not hold back the features of format 4.
    fn record_format_4(&mut self) {
        self.versions.all_have_format_4 = true;
        self.state.batch.put(Space::Local, FORMAT_4, &[1][..]);
    }
}

/// Whether release 0.3.0 has recorded that all members support its format.
fn has_marker(kv: &Kv) -> Result<bool, EngineError> {
    let range = KeyRange::one("synod/tables/.format/4");
    let request = RangeRequest { range, count_only: true, ..RangeRequest::default() };
    Ok(kv.range(&request)?.is_ok_and(|found| found.count > 0))
}

/// In `Space::Local`, where release 0.3.0 ignores it.
const FORMAT_4: &[u8] = b"format-4";
/// Not that of the clock rounds, because release 0.3.0 answers only one request of a peer in each turn.
const DETECTION_INTERVAL: Duration = Duration::from_millis(1300);

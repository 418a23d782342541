//! [`Moments`]: what was true in the world whenever a shipper read its clock for a cut.
//!
//! The world stands still while the hosts' programs run, so the logs can be looked at right afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use fastrand::Rng;
use synod_base::{GroupId, LogIndex, LogStart, NodeId, lock};
use synod_client::NodeHandle;
use synod_node::meta::Applied;
use synod_node::{Request, Response};
use synod_request::auth::Permission;
use synod_request::groups::{BackupCall, Call, Outcome, StateChunk};
use synod_request::logs::COORDINATION;
use synod_state::auth::{Auth, User};
use synod_state::kv::Kv;

use super::super::checker::{Shared, TableChecker};
use crate::history::TrueTime;
use crate::host::{Host, wall_clock};
use crate::world::World;

pub(super) struct Moments {
    /// By their time in milliseconds, which is true and unique.
    pub all: BTreeMap<u64, Moment>,
    /// The times that a node has reported as the newest that can be restored.
    pub announced: BTreeSet<u64>,
    /// The moments whose logs have not been looked at yet.
    pub new: Vec<u64>,
    pub now: TrueTime,
    /// The highest commit index that any replica has had.
    committed: BTreeMap<GroupId, LogIndex>,
    rng: Rng,
}

#[derive(Default)]
pub(super) struct Moment {
    pub committed: BTreeMap<GroupId, LogIndex>,
    /// Where the log of each running replica ended.
    pub ends: BTreeMap<GroupId, Vec<LogStart>>,
    /// What the clients had seen. Only some moments have this and the states, which are costly.
    pub history: Option<TableChecker>,
    pub store: Option<(LogStart, StoreState)>,
    pub partitions: BTreeMap<GroupId, (LogStart, Vec<(Bytes, Bytes)>)>,
}

/// The coordination state, without the members.
#[derive(PartialEq, Debug)]
pub(super) struct StoreState {
    keys_and_leases: u32,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Vec<Permission>>,
}

impl StoreState {
    pub fn of(kv: &Kv, auth: &Auth) -> Self {
        let keys_and_leases = kv.state_hash().expect("a memory engine can be read");
        StoreState { keys_and_leases, users: auth.users().clone(), roles: auth.roles().clone() }
    }
}

impl Moments {
    pub fn new(rng: Rng) -> Self {
        let (all, announced, committed) = Default::default();
        Moments { all, announced, new: Vec::new(), now: 0, committed, rng }
    }

    /// A shipper reads its clock. Returns the time.
    pub fn begin(&mut self, checker: &Shared) -> u64 {
        let next_ms = self.all.last_key_value().map_or(0, |(last_ms, _)| last_ms + 1);
        let time_ms = time_ms(self.now).max(next_ms);
        let is_sample = self.rng.u32(..MOMENTS_PER_SAMPLE) == 0;
        let history = is_sample.then(|| checker.open().clone());
        self.all.insert(time_ms, Moment { history, ..Moment::default() });
        self.new.push(time_ms);
        time_ms
    }

    /// Call it often, because a replica that crashes takes its commit index with it.
    pub fn note_commits(&mut self, world: &World) {
        for (_, (group, index, _)) in log_ends(world) {
            let highest = self.committed.entry(group).or_default();
            *highest = index.max(*highest);
        }
    }

    /// Completes a new moment. For a sample, it returns a host with an up-to-date replica of each partition.
    pub fn look_at_logs(&mut self, time_ms: u64, world: &World) -> BTreeMap<GroupId, NodeId> {
        self.note_commits(world);
        let moment = self.all.get_mut(&time_ms).expect("the moment has begun");
        moment.committed = self.committed.clone();
        let mut witnesses = BTreeMap::new();
        for (host, (group, commit_index, last)) in log_ends(world) {
            moment.ends.entry(group).or_default().push(last);
            if moment.history.is_none() || commit_index < moment.committed[&group] {
                continue;
            } else if group == COORDINATION {
                moment.store = moment.store.take().or_else(|| store_at(host, last));
            } else if !witnesses.contains_key(&group) || self.rng.bool() {
                witnesses.insert(group, host.id);
            }
        }
        witnesses
    }
}

/// The time that a cut at this moment gets, unless another has it.
pub(super) fn time_ms(now: TrueTime) -> u64 {
    wall_clock(NodeId::NONE, now).as_millis() as u64
}

fn log_ends(world: &World) -> impl Iterator<Item = (&Host, (GroupId, LogIndex, LogStart))> {
    world.hosts.values().flat_map(|host| {
        let ends = host.process.iter().flat_map(|process| process.node.log_ends());
        ends.map(move |ends| (host, ends))
    })
}

fn store_at(host: &Host, position: LogStart) -> Option<(LogStart, StoreState)> {
    let (node, stored) = (&host.process.as_ref()?.node, Applied::load(&host.engine).ok()?);
    let is_there = stored.position == position && node.status().applied_index == position.index;
    is_there.then(|| (position, StoreState::of(node.kv(), node.auth())))
}

/// Asks for a view of a replica at once. The result reads its keys into the moment, unless that fails.
pub(super) fn record_replica(
    moments: Arc<Mutex<Moments>>,
    time_ms: u64,
    (host, node): (NodeId, NodeHandle),
    group: GroupId,
) -> impl Future<Output = ()> {
    let backup = time_ms << 16 ^ u64::from(group.0);
    let call = move |call| {
        let reply = node.begin(Request::Groups { node: host, call: Call::Backup { backup, call } });
        async move {
            let Ok((_, Response::Groups(result))) = reply.await else { return None };
            result.ok()
        }
    };
    let captured = call(BackupCall::Capture(group));
    async move {
        let read = async {
            let Outcome::Captured(position) = captured.await? else { return None };
            let (mut next, mut pairs) = (Some(Bytes::new()), Vec::new());
            while let Some(from) = next {
                let read = call(BackupCall::Read { group, from, to: Some(END_OF_KEYS) });
                let Outcome::StateChunk(chunk) = read.await? else { return None };
                pairs.extend(StateChunk::decode_pairs(chunk.pairs).expect("a chunk has pairs"));
                next = chunk.next;
            }
            Some((position, pairs))
        };
        if let (Some(state), Some(moment)) = (read.await, lock(&moments).all.get_mut(&time_ms)) {
            moment.partitions.insert(group, state);
        }
        call(BackupCall::Release).await;
    }
}

/// The files follow it. The keys include their checksums.
pub(super) const END_OF_KEYS: Bytes = Bytes::from_static(&[u8::MAX]);

const MOMENTS_PER_SAMPLE: u32 = 3;

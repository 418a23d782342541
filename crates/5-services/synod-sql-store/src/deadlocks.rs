//! Finds deadlocks across shards, among the sessions of all routers.
//!
//! Routers publish which connections belong to one transaction, and the shards tell which connections wait.
//! Each router derives the same victims, and ends only its own. A late or lost report can delay that, or
//! roll back a transaction needlessly, but cannot change a result.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::Kv;
use synod_client::mirror::{Mirror, Records};
use synod_mysql_wire::SqlError;
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue, PutRequest, TxnOp};
use synod_sql::ShardId;

use crate::requests::{delete, execute, json, store_error};
use crate::{Store, keys};

/// A transaction, or a statement outside of one. Times are the cluster's, and approximate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant {
    pub session: u32,
    pub started_ms: Option<u64>,
    /// Since when it has been waiting for the answer to one query.
    pub waiting_ms: Option<u64>,
    /// The shards' IDs of its connections.
    pub connections: Vec<(ShardId, u32)>,
    /// The shards on which it may have locked rows.
    pub locked: Vec<ShardId>,
}

impl Participant {
    /// A deadlock that no server sees includes at least two of these.
    pub fn waits_across_shards(&self) -> bool {
        self.waiting_ms.is_some() && self.connections.len() > 1
    }
}

/// A participant waits for at least one of the `holders`. All are positions in a list of participants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockWait {
    pub waiter: usize,
    pub holders: Vec<usize>,
}

/// The youngest participant of each cycle, among those that use several shards.
pub fn deadlock_victims(participants: &[Participant], mut waits: Vec<LockWait>) -> Vec<usize> {
    let mut victims = Vec::new();
    waits.retain(|wait| !wait.holders.is_empty());
    loop {
        let (waiters, count) = (BTreeSet::from_iter(waits.iter().map(|it| it.waiter)), waits.len());
        // A wait can end if one of its possible holders can go on.
        waits.retain(|wait| wait.holders.iter().all(|holder| waiters.contains(holder)));
        if waits.len() < count {
            continue;
        }
        let victim = (waiters.into_iter())
            .filter(|at| participants[*at].waits_across_shards() && is_on_cycle(*at, &waits))
            .max_by_key(|at| (participants[*at].started_ms, participants[*at].session));
        let Some(victim) = victim else { return victims };
        waits.retain(|wait| wait.waiter != victim);
        victims.push(victim);
    }
}

fn is_on_cycle(start: usize, waits: &[LockWait]) -> bool {
    let mut reached = BTreeSet::<usize>::new();
    loop {
        let count = reached.len();
        for wait in waits {
            if wait.waiter == start || reached.contains(&wait.waiter) {
                reached.extend(&wait.holders);
            }
        }
        if reached.len() == count {
            return reached.contains(&start);
        }
    }
}

/// One router's view of the published participants.
#[derive(Debug)]
pub struct WaitReports<K> {
    store: Store<K>,
    reports: Mirror<Reports>,
}

impl<K: Kv> WaitReports<K> {
    /// Starts to follow them.
    pub fn follow(store: &Store<K>) -> Self {
        let reports = Mirror::start(&store.kv, KeyRange::prefix(keys::WAITS));
        WaitReports { store: store.clone(), reports }
    }

    /// Those of the other routers.
    pub fn others(&self) -> Vec<Participant> {
        let own = keys::waits(self.store.router_id());
        self.reports.read(|reports| {
            let others = reports.0.iter().filter(|(key, _)| **key != own);
            others.flat_map(|(_, participants)| participants.clone()).collect()
        })
    }

    /// Replaces this router's report, unless it is the same.
    pub async fn publish(&self, own: &[Participant]) -> Result<(), SqlError> {
        let key = Bytes::from(keys::waits(self.store.router_id()));
        if self.reports.read(|reports| reports.0.get(&key).map_or(own.is_empty(), |it| it == own)) {
            return Ok(());
        }
        let lease = self.store.shared.registration.lock().lease;
        let lease = lease.ok_or_else(|| store_error("this node is not registered"))?;
        let change = match own {
            [] => delete(KeyRange::one(key)),
            _ => TxnOp::Put(PutRequest { key, value: json(&own), lease, ..PutRequest::default() }),
        };
        execute(&self.store.kv, vec![change]).await.map(drop)
    }
}

#[derive(Debug, Default)]
struct Reports(BTreeMap<Bytes, Vec<Participant>>);

impl Records for Reports {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        let mut reports = Reports::default();
        keys.into_iter().for_each(|kv| reports.apply(Event { kind: EventKind::Put, kv }));
        reports
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        self.0.remove(&kv.key);
        if kind == EventKind::Put {
            match serde_json::from_slice(&kv.value) {
                Ok(participants) => _ = self.0.insert(kv.key, participants),
                Err(error) => tracing::warn!("cannot read a router's report of waits: {error}"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Participant 0 is the oldest.
    fn victims(waits: &[(usize, &[usize])]) -> Vec<usize> {
        let participants = Vec::from_iter((0..5).map(|age| Participant {
            started_ms: Some(age),
            waiting_ms: Some(9),
            connections: vec![(ShardId(0), 1), (ShardId(1), 1)],
            ..Participant::default()
        }));
        let waits = waits.iter().map(|wait| LockWait { waiter: wait.0, holders: wait.1.to_vec() });
        deadlock_victims(&participants, waits.collect())
    }

    #[test]
    fn each_cycle_loses_its_youngest_and_those_that_wait_behind_it_go_on() {
        assert_eq!(victims(&[(0, &[1]), (1, &[2]), (2, &[0]), (4, &[0])]), [2]);
        assert_eq!(victims(&[(0, &[1]), (1, &[0]), (2, &[3]), (3, &[2])]), [3, 1]);
        assert!(victims(&[(0, &[1]), (1, &[2])]).is_empty());
    }

    #[test]
    fn an_uncertain_wait_counts_only_if_all_possible_holders_are_blocked() {
        assert!(victims(&[(0, &[1, 2]), (1, &[0])]).is_empty());
        assert_eq!(victims(&[(0, &[1]), (0, &[2]), (1, &[0])]), [1]);
        assert_eq!(victims(&[(0, &[1, 2]), (1, &[0]), (2, &[0])]), [2]);
    }
}

//! Derives the waits among participants from what the servers tell about their connections.

use std::collections::{BTreeMap, BTreeSet};

use synod_sql::ShardId;

use super::{DeadlockDetector, Participant};

/// What one server tells. Numbers are its IDs of connections.
#[derive(Debug, Default)]
pub struct ServerWaits {
    pub shards: Vec<ShardId>,
    pub running: BTreeMap<u32, RunningQuery>,
    /// InnoDB's list of running statements, each with the holders that it waits for, by transaction ID.
    /// MariaDB gives the ID 0 to all that have only shared locks. `None` without the privilege.
    pub listed: Option<BTreeMap<u32, BTreeMap<u64, Vec<u32>>>>,
    /// How many statements wait for a row lock.
    pub blocked_count: usize,
}

/// The state of a query in a server's process list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunningQuery {
    WaitsForTable,
    /// It may wait for a row.
    Executes,
}

/// A participant waits for at least one of the `holders`. All are positions in a list of participants.
#[derive(Debug)]
pub(super) struct LockWait {
    pub waiter: usize,
    pub connection: (ShardId, u32),
    pub holders: Vec<usize>,
    pub evidence: Evidence,
}

/// The strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// The server has named the holder.
    Named,
    /// The holder is one of several.
    Inferred,
    /// The holder may also be none of them.
    Possible,
}

pub(super) fn lock_waits(all: &[Participant], servers: &[ServerWaits]) -> Vec<LockWait> {
    let blocked_total = servers.iter().map(|server| server.blocked_count).sum::<usize>();
    let mut waits = Vec::new();
    for server in servers {
        let mut owners = BTreeMap::new();
        for (at, participant) in all.iter().enumerate() {
            let here = participant.connections.iter().filter(|it| server.shards.contains(&it.0));
            owners.extend(here.map(|(shard, id)| (*id, (at, *shard))));
        }
        let mut unlisted = Vec::new();
        for (&id, &query) in &server.running {
            let owner = owners.get(&id).filter(|it| all[it.0].waiting_ms.is_some());
            let Some(&(waiter, shard)) = owner else { continue };
            if query == RunningQuery::WaitsForTable {
                waits.extend(unnamed_waits(all, waiter, (shard, id), query, Evidence::Inferred));
                // It may queue behind a schema change that waits for its other connection.
                waits.extend(all[waiter].has_second_connections.then(|| LockWait {
                    waiter,
                    connection: (shard, id),
                    holders: vec![waiter],
                    evidence: Evidence::Possible,
                }));
            } else if server.listed.as_ref().is_some_and(|listed| listed.contains_key(&id)) {
                waits.extend(server.listed_waits(&owners, id));
            } else if all[waiter].locked.contains(&shard) {
                unlisted.push((waiter, (shard, id), query));
            }
        }
        let evidence = if server.listed.is_none() && unlisted.len() <= server.blocked_count {
            Evidence::Inferred
        } else if server.blocked_count > 0 && blocked_total > 1 {
            // Some of them are only slow, or InnoDB's list is out of date.
            Evidence::Possible
        } else {
            continue;
        };
        for (waiter, connection, query) in unlisted {
            waits.extend(unnamed_waits(all, waiter, connection, query, evidence));
        }
    }
    waits.retain(|wait| !wait.holders.is_empty());
    waits
}

impl ServerWaits {
    /// A wait for a connection of no participant, such as a job's, is one for all that it waits for.
    fn listed_waits(&self, owners: &BTreeMap<u32, (usize, ShardId)>, id: u32) -> Vec<LockWait> {
        let (waiter, shard) = owners[&id];
        let (mut waits, mut seen) = (Vec::new(), BTreeSet::new());
        let mut pending = vec![(id, Evidence::Named)];
        while let Some((next, so_far)) = pending.pop() {
            let Some(groups) = self.listed.as_ref().and_then(|it| it.get(&next)) else { continue };
            for group in groups.values() {
                let (known, unknown): (Vec<u32>, Vec<u32>) =
                    group.iter().partition(|it| owners.contains_key(*it));
                let here = known.iter().map(|it| owners[it]).filter(|it| it.1 == shard);
                let holders = Vec::from_iter(here.map(|it| it.0));
                let evidence = so_far.max(match (holders.len(), unknown.len()) {
                    (1, 0) | (0, 1) => Evidence::Named,
                    (_, 0) => Evidence::Inferred,
                    _ => Evidence::Possible,
                });
                let unknown = unknown.into_iter().map(|it| (it, evidence));
                pending.extend(unknown.filter(|it| seen.insert(*it)));
                waits.push(LockWait { waiter, connection: (shard, id), holders, evidence });
            }
        }
        waits
    }
}

/// The holder has usually started before the wait. But a gap lock is granted ahead of a waiting `INSERT`.
fn unnamed_waits(
    all: &[Participant],
    waiter: usize,
    connection: (ShardId, u32),
    query: RunningQuery,
    evidence: Evidence,
) -> [LockWait; 2] {
    let may_hold = |other: &Participant| match query {
        RunningQuery::WaitsForTable => other.connections.iter().any(|it| it.0 == connection.0),
        RunningQuery::Executes => other.locked.contains(&connection.0),
    };
    let latest_ms = all[waiter].waiting_ms.map(|since_ms| since_ms + DeadlockDetector::TICK_MS);
    let (older, younger) = (0..all.len())
        .filter(|at| *at != waiter && may_hold(&all[*at]))
        .partition::<Vec<usize>, _>(|at| all[*at].started_ms <= latest_ms);
    let of_younger = if older.is_empty() { evidence } else { Evidence::Possible };
    [
        LockWait { waiter, connection, holders: older, evidence },
        LockWait { waiter, connection, holders: younger, evidence: of_younger },
    ]
}

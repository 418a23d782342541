//! Two routers exchange reports about random waits through the store, which loses and delays some.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use synod_sql::ShardId;

use super::Cluster;
use super::node::Fault;
use crate::{DeadlockDetector, Participant, RunningQuery, ServerWaits, WaitReports};

/// What the servers tell about the holders of locks.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Names {
    Exact,
    /// All have the transaction ID 0.
    Shared,
    Outdated,
    Denied,
}

/// Each has locks on all shards, and its number is the ID of its connections.
#[derive(Clone, Copy, Debug)]
struct Session {
    router: usize,
    since_ms: u64,
    /// On which shard, and for which session.
    wait: Option<(u32, u32)>,
}

#[derive(Debug)]
struct Sessions(BTreeMap<u32, Session>);

#[tokio::test(start_paused = true)]
async fn every_cycle_gets_a_victim_and_other_waits_get_none() {
    let (cluster, mut victim_count) = (Cluster::start().await, 0);
    for seed in synod_features::seeds(40) {
        for names in [Names::Exact, Names::Shared, Names::Outdated, Names::Denied] {
            victim_count += run(&cluster, seed, names).await;
        }
    }
    assert!(victim_count > 0);
}

/// A session that does not wait stays idle with its locks. Returns the number of victims.
async fn run(cluster: &Cluster, seed: u64, names: Names) -> usize {
    let mut rng = Rng::with_seed(seed);
    let (mut sessions, mut victim_count) = (Sessions::random(&mut rng), 0);
    let mut routers = [&cluster.first, &cluster.second]
        .map(|store| (WaitReports::follow(store), DeadlockDetector::default(), rng.u64(..100)));
    let case = format!("seed {seed}, {names:?}, {sessions:?}");
    let has_cycle = sessions.has_cycle();
    let end_ms = if names == Names::Exact { 1_000 } else { 5_000 };
    cluster.node.inject(&[Fault::Delay, Fault::LoseResponse, Fault::Delay][rng.usize(..=3)..]);
    for now_ms in (200..end_ms).step_by(DeadlockDetector::TICK_MS as usize) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        if now_ms == 400 {
            cluster.node.apply_delayed();
        }
        for (router, (reports, detector, skew_ms)) in routers.iter_mut().enumerate() {
            let (own, others) = (sessions.participants(router), reports.others());
            let (report, asks) = detector.on_tick(now_ms + *skew_ms, &own, &others);
            // The next tick repeats one that fails.
            drop(reports.publish(&report).await);
            if !asks {
                continue;
            }
            let servers = [0, 1, 2].map(|shard| sessions.server(shard, names));
            let all = [own.clone(), others].concat();
            for victim in detector.on_waits(now_ms + *skew_ms, &all, &servers) {
                let Some(id) = own.get(victim.position).map(|it| it.session) else { continue };
                let is_justified = match names {
                    Names::Exact => sessions.cycle_of(id).is_some(),
                    _ => has_cycle || now_ms > 1_500 && sessions.waits_on_several_shards(),
                };
                assert!(is_justified, "{id} is a victim at {now_ms} ms: {case}");
                sessions.roll_back(id);
                victim_count += 1;
            }
        }
    }
    assert!(!sessions.has_cycle(), "a cycle remains: {case}");
    cluster.node.inject(&[]);
    cluster.node.apply_delayed();
    tokio::time::sleep(Duration::from_millis(1)).await;
    for (reports, ..) in &routers {
        reports.publish(&[]).await.unwrap();
    }
    assert!(cluster.node.list(crate::keys::WAITS).is_empty());
    victim_count
}

#[test]
fn the_longest_wait_ends_even_if_the_cycle_includes_a_connection_of_no_router() {
    let sessions = Sessions(BTreeMap::from([
        (0, Session { router: 0, since_ms: 90, wait: Some((0, 1)) }),
        (1, Session { router: 0, since_ms: 10, wait: Some((1, 2)) }),
        (2, Session { router: 9, since_ms: 0, wait: Some((1, 0)) }),
    ]));
    let servers = [0, 1].map(|shard| sessions.server(shard, Names::Exact));
    let victims = DeadlockDetector::default().on_waits(100, &sessions.participants(0), &servers);
    assert_eq!(Vec::from_iter(victims.iter().map(|it| it.position)), [1]);
}

#[test]
fn a_cycle_behind_many_possible_holders_ends_within_a_few_rounds() {
    let readers = (1..=50).map(|id| (id, Session { router: 0, since_ms: 0, wait: Some((1, 0)) }));
    let (mut sessions, mut detector) = (Sessions(readers.collect()), DeadlockDetector::default());
    sessions.0.insert(0, Session { router: 0, since_ms: 90, wait: Some((0, 50)) });
    for _ in 0..6 {
        let servers = [0, 1].map(|shard| sessions.server(shard, Names::Shared));
        let all = sessions.participants(0);
        for victim in detector.on_waits(100, &all, &servers) {
            sessions.roll_back(all[victim.position].session);
        }
    }
    assert!(!sessions.has_cycle());
}

#[test]
fn a_cycle_through_a_second_connection_ends_although_it_is_on_one_server() {
    for names in [Names::Exact, Names::Shared, Names::Denied] {
        for is_cycle in [true, false] {
            let sessions = Sessions(BTreeMap::from([
                (0, Session { router: 0, since_ms: 0, wait: Some((0, 1)) }),
                (1, Session { router: 0, since_ms: 10, wait: is_cycle.then_some((0, 0)) }),
            ]));
            let mut all = sessions.participants(0);
            all[0].has_second_connections = true;
            all[1].connections.truncate(1);
            let (mut detector, mut victims) = (DeadlockDetector::default(), Vec::new());
            for now_ms in (0..5_000).step_by(DeadlockDetector::TICK_MS as usize) {
                if detector.on_tick(now_ms, &all, &[]).1 && victims.is_empty() {
                    victims = detector.on_waits(now_ms, &all, &[sessions.server(0, names)]);
                }
            }
            let positions = Vec::from_iter(victims.iter().map(|it| it.position));
            assert_eq!(positions, Vec::from_iter(is_cycle.then_some(0)), "{names:?}");
        }
    }
}

#[test]
fn a_running_procedure_is_never_the_victim_and_its_cycle_still_ends() {
    let mut victim_count = 0;
    for seed in synod_features::seeds(200) {
        for names in [Names::Exact, Names::Shared, Names::Denied] {
            let rng = &mut Rng::with_seed(seed);
            let mut sessions = Sessions::random(rng);
            // Procedures wait only on the primary shard.
            let on_primary = sessions.0.iter().filter(|(_, it)| matches!(it.wait, Some((0, _))));
            let procedures = Vec::from_iter(on_primary.map(|(id, _)| *id).filter(|_| rng.bool()));
            let mut detector = DeadlockDetector::default();
            for now_ms in (0..8_000).step_by(160) {
                let mut all = [sessions.participants(0), sessions.participants(1)].concat();
                all.iter_mut().for_each(|it| it.runs_procedure = procedures.contains(&it.session));
                let servers = [0, 1, 2].map(|shard| sessions.server(shard, names));
                for victim in detector.on_waits(now_ms, &all, &servers) {
                    assert!(!all[victim.position].runs_procedure, "seed {seed}, {names:?}");
                    sessions.roll_back(all[victim.position].session);
                    victim_count += usize::from(!procedures.is_empty());
                }
            }
            assert!(!sessions.has_cycle(), "seed {seed}, {names:?}: {sessions:?}");
        }
    }
    assert!(victim_count > 0);
}

#[test]
fn a_router_interrupts_its_writer_for_the_procedure_of_another_router() {
    let sessions = Sessions(BTreeMap::from([
        (0, Session { router: 0, since_ms: 0, wait: Some((0, 1)) }),
        (1, Session { router: 1, since_ms: 10, wait: Some((0, 0)) }),
    ]));
    let [mut others, mut writers] = [0, 1].map(|router| sessions.participants(router));
    (others[0].has_second_connections, others[0].runs_procedure) = (true, true);
    writers[0].connections.truncate(1);
    let mut detector = DeadlockDetector::default();
    assert!(detector.on_tick(160, &writers, &others).1);
    let servers = [sessions.server(0, Names::Exact)];
    let victims = detector.on_waits(160, &[writers, others].concat(), &servers);
    assert_eq!(Vec::from_iter(victims.iter().map(|it| it.position)), [0]);
}

impl Sessions {
    fn random(rng: &mut Rng) -> Sessions {
        let (count, mut sessions) = (rng.u32(2..=5), Sessions(BTreeMap::new()));
        for id in 0..count {
            let wait = Some((rng.u32(..3), rng.u32(..count)));
            let session = Session { router: rng.usize(..2), since_ms: rng.u64(..200), wait };
            sessions.0.insert(id, session);
            // A server ends the cycles that it sees.
            if sessions.cycle_of(id).is_some_and(|shards| shards.iter().all(|it| *it == shards[0]))
            {
                sessions.0.insert(id, Session { wait: None, ..session });
            }
        }
        sessions
    }

    fn roll_back(&mut self, id: u32) {
        self.0.remove(&id);
        for session in self.0.values_mut() {
            session.wait.take_if(|wait| wait.1 == id);
        }
    }

    /// The shards of its waits.
    fn cycle_of(&self, id: u32) -> Option<Vec<u32>> {
        let (mut at, mut shards) = (id, Vec::new());
        for _ in 0..self.0.len() {
            let (shard, holder) = self.0.get(&at)?.wait?;
            shards.push(shard);
            if holder == id {
                return Some(shards);
            }
            at = holder;
        }
        None
    }

    fn has_cycle(&self) -> bool {
        self.0.keys().any(|id| self.cycle_of(*id).is_some())
    }

    fn waits_on_several_shards(&self) -> bool {
        let shards = Vec::from_iter(self.0.values().filter_map(|it| it.wait).map(|wait| wait.0));
        shards.iter().any(|shard| *shard != shards[0])
    }

    fn participants(&self, router: usize) -> Vec<Participant> {
        let own = self.0.iter().filter(|(_, session)| session.router == router);
        Vec::from_iter(own.map(|(id, session)| Participant {
            session: *id,
            started_ms: Some(0),
            waiting_ms: session.wait.map(|_| session.since_ms),
            connections: (0..3).map(|shard| (ShardId(shard), *id)).collect(),
            locked: (0..3).map(ShardId).collect(),
            ..Participant::default()
        }))
    }

    fn server(&self, shard: u32, names: Names) -> ServerWaits {
        let (mut running, mut listed) = (BTreeMap::new(), BTreeMap::new());
        for (&id, session) in &self.0 {
            let Some((_, holder)) = session.wait.filter(|wait| wait.0 == shard) else { continue };
            running.insert(id, RunningQuery::Executes);
            let holders = match names {
                Names::Exact => vec![holder],
                Names::Shared => self.0.keys().copied().filter(|other| *other != id).collect(),
                Names::Outdated | Names::Denied => continue,
            };
            listed.insert(id, BTreeMap::from([(0, holders)]));
        }
        let listed = (names != Names::Denied).then_some(listed);
        ServerWaits { shards: vec![ShardId(shard)], blocked_count: running.len(), running, listed }
    }
}

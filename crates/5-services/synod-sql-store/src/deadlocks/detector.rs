//! Decides what a router publishes, when it asks the servers, and which statements it interrupts.
//!
//! The victim of a cycle is the participant that has waited longest. The youngest would not do: once it is
//! repeated, it gets its gap locks ahead of a waiting `INSERT`, and closes the same cycle again. It may also
//! be only one of several possible holders. Either way, the others would wait until their timeout.
//!
//! A running procedure is never the victim. Its handler could catch the interruption, which undoes only one
//! statement, and commit the rest. Procedures wait only on the primary shard, and not for second connections,
//! so a cycle that no server sees has another participant.
//!
//! The weaker the evidence for a cycle, the more rounds in a row must find it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

use synod_sql::ShardId;

use super::waits::{Evidence, LockWait, lock_waits};
use super::{Participant, ServerWaits};

/// One router's search.
#[derive(Debug, Default)]
pub struct DeadlockDetector {
    last_period: u64,
    /// For how many rounds each wait has been on or behind a cycle, by its session and its start.
    suspects: BTreeMap<(Evidence, u32, Option<u64>), u32>,
}

/// A statement to interrupt.
#[derive(Debug)]
pub struct Victim {
    /// Among the participants.
    pub position: usize,
    /// Those on which it waits.
    pub connections: BTreeSet<(ShardId, u32)>,
}

impl DeadlockDetector {
    /// The time between two calls of [`Self::on_tick`].
    pub const TICK_MS: u64 = 40;

    /// Returns what to publish, and whether to ask the servers and call [`Self::on_waits`].
    pub fn on_tick(
        &mut self,
        now_ms: u64,
        own: &[Participant],
        others: &[Participant],
    ) -> (Vec<Participant>, bool) {
        let waiting = Vec::from_iter(own.iter().filter(|it| it.waits_across_shards()).cloned());
        let period = now_ms / PERIOD_MS;
        let is_new = replace(&mut self.last_period, period) != period;
        let all_waiting = waiting.iter().chain(others.iter().filter(|it| it.waits_across_shards()));
        let may_have_victim = !waiting.is_empty()
            || all_waiting.clone().any(|it| it.runs_procedure)
                && own.iter().any(|it| it.waiting_ms.is_some());
        if all_waiting.map(|it| 1 + usize::from(it.has_second_connections)).sum::<usize>() < 2 {
            self.suspects.clear();
            return (waiting, false);
        }
        (own.to_vec(), is_new && !period.is_multiple_of(PERIODS_PER_PAUSE) && may_have_victim)
    }

    /// The victims among the participants of all routers.
    pub fn on_waits(
        &mut self,
        now_ms: u64,
        all: &[Participant],
        servers: &[ServerWaits],
    ) -> Vec<Victim> {
        let (waits, earlier) = (lock_waits(all, servers), take(&mut self.suspects));
        let (mut chosen, mut victims) = (BTreeSet::<usize>::new(), Vec::new());
        for (evidence, min_wait_ms, min_rounds) in THRESHOLDS {
            let mut open = Vec::from_iter(waits.iter().filter(|wait| {
                let since_ms = all[wait.waiter].waiting_ms.unwrap_or(now_ms);
                wait.evidence <= evidence && now_ms.saturating_sub(since_ms) >= min_wait_ms
            }));
            let key = |at: usize| (evidence, all[at].session, all[at].waiting_ms);
            let rounds = |at: usize| earlier.get(&key(at)).map_or(1, |rounds| rounds + 1);
            loop {
                open.retain(|wait| {
                    let lost_count = wait.holders.iter().filter(|at| chosen.contains(*at)).count();
                    let is_overdue = rounds(wait.waiter) >= min_rounds + SINGLE_VICTIM_ROUNDS;
                    !chosen.contains(&wait.waiter)
                        && lost_count < if is_overdue { wait.holders.len() } else { 1 }
                });
                let Some(position) = next_victim(all, &mut open, &chosen, evidence) else { break };
                chosen.insert(position);
                self.suspects
                    .extend(open.iter().map(|wait| (key(wait.waiter), rounds(wait.waiter))));
                if rounds(position) >= min_rounds {
                    let own = waits.iter().filter(|wait| wait.waiter == position);
                    let connections = own.map(|wait| wait.connection).collect();
                    victims.push(Victim { position, connections });
                }
            }
        }
        victims
    }
}

/// Also removes the waits that can end.
fn next_victim(
    all: &[Participant],
    waits: &mut Vec<&LockWait>,
    chosen: &BTreeSet<usize>,
    level: Evidence,
) -> Option<usize> {
    let mut by_waiter: Vec<Vec<&LockWait>> = vec![Vec::new(); all.len()];
    loop {
        by_waiter.iter_mut().for_each(Vec::clear);
        waits.iter().for_each(|wait| by_waiter[wait.waiter].push(*wait));
        let count = waits.len();
        let is_blocked = |at: &usize| !by_waiter[*at].is_empty() || chosen.contains(at);
        waits.retain(|wait| match level {
            Evidence::Possible => wait.holders.iter().any(is_blocked),
            _ => wait.holders.iter().all(is_blocked),
        });
        if waits.len() == count {
            break;
        }
    }
    // Without names, a queue for one row looks like a cycle. Its server would have ended a real one.
    let must_cross = |at: usize| level != Evidence::Named && !all[at].has_second_connections;
    let can_cross = waits.iter().any(|wait| wait.connection.0 != waits[0].connection.0);
    let mut waiters = Vec::from_iter((0..all.len()).filter(|at| !by_waiter[*at].is_empty()));
    waiters.sort_by_key(|at| (all[*at].waiting_ms, Reverse(all[*at].started_ms), all[*at].session));
    let victim_for = |start: usize| {
        let is_on_cycle = reached_from(start, &by_waiter, must_cross(start))[start];
        if !is_on_cycle || !all[start].runs_procedure {
            return is_on_cycle.then_some(start);
        }
        let mut others = waiters.iter().copied().filter(|at| !all[*at].runs_procedure);
        let reached = reached_from(start, &by_waiter, false);
        others.find(|at| reached[*at] && reached_from(*at, &by_waiter, false)[start])
    };
    let candidates = waiters.iter().copied().filter(|at| all[*at].waits_across_shards());
    candidates.filter(|at| can_cross || !must_cross(*at)).find_map(victim_for)
}

/// For each participant, whether `start` waits for it, directly or not. With `must_cross`, those waits must
/// be on several shards.
fn reached_from(start: usize, by_waiter: &[Vec<&LockWait>], must_cross: bool) -> Vec<bool> {
    let first_shard = by_waiter[start].first().map(|wait| wait.connection.0);
    let (mut reached, mut pending) =
        (vec![[false; 2]; by_waiter.len()], vec![(start, !must_cross)]);
    while let Some((at, has_crossed)) = pending.pop() {
        for wait in &by_waiter[at] {
            let has_crossed = has_crossed || Some(wait.connection.0) != first_shard;
            for &holder in &wait.holders {
                if !replace(&mut reached[holder][usize::from(has_crossed)], true) {
                    pending.push((holder, has_crossed));
                }
            }
        }
    }
    reached.into_iter().map(|[_, has_crossed]| has_crossed).collect()
}

/// InnoDB renews its list of locks only after 100 ms without a reader, so routers read together.
const PERIOD_MS: u64 = 160;
/// They leave out one period of this many, so that the list is also renewed while some of them are late.
const PERIODS_PER_PAUSE: u64 = 4;
/// A wait with several possible holders loses one in each of this many rounds, and then all on its cycles.
const SINGLE_VICTIM_ROUNDS: u32 = 3;
/// How many milliseconds each wait of a cycle must have lasted, and how many rounds must find it. By the
/// third round, all routers have reported their idle transactions.
const THRESHOLDS: [(Evidence, u64, u32); 3] =
    [(Evidence::Named, 0, 1), (Evidence::Inferred, 0, 3), (Evidence::Possible, 1_200, 4)];

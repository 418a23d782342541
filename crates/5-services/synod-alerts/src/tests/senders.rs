//! Clusters of sentries from a seed. Asking each peer, ending a round, the webhook's taking a message and its
//! answer are steps of their own, in any order, while leaders change and nodes die.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use synod_base::{ClusterId, NodeId, Term};

use super::{at, settings};
use crate::{Ledger, Message, Now, Reading, Round, Sentry, Settings};

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Faults {
    /// Leaders change, the webhook refuses, one node at a time dies while no answer is on its way to it.
    Failovers,
    /// Also answers that are lost, on the way or with the sender.
    LostAnswers,
    /// Also partitions, and any number of dead nodes.
    Partitions,
}

struct Node {
    sentry: Sentry,
    is_up: bool,
    side: bool,
    is_full: bool,
    leader: Option<(Term, NodeId)>,
    round: Round,
    asked: usize,
    post: Option<Post>,
}

enum Post {
    Leaving(Message),
    Taken,
}

struct World {
    dice: Rng,
    faults: Option<Faults>,
    ms: u64,
    settings: Settings,
    nodes: Vec<Node>,
    leader: Option<(Term, NodeId)>,
    /// By rule and node: whether it fires, and since when.
    heard: BTreeMap<String, Vec<(bool, String)>>,
    lost_answers: usize,
}

impl World {
    /// Faults; then all is healed while every disk is full; then all is well.
    fn run(seed: u64, faults: Faults) -> World {
        let rules =
            [("rules/d", "disk full"), ("rules/l", "no leader"), ("rules/m", "member down")];
        let mut dice = Rng::with_seed(seed);
        let nodes = (0..dice.usize(3..=5)).map(|n| started(n, &mut dice, Ledger::default()));
        let mut world = World {
            nodes: nodes.collect(),
            dice,
            faults: Some(faults),
            ms: 0,
            settings: settings(&rules),
            leader: None,
            heard: BTreeMap::new(),
            lost_answers: 0,
        };
        for _ in 0..60 {
            world.disturb(faults);
            (0..world.dice.u32(..150)).for_each(|_| world.step());
        }
        (world.faults, world.leader) = (None, Some((Term(world.ms + 1), id(1))));
        for is_full in [true, false] {
            for node in &mut world.nodes {
                (node.is_up, node.side, node.is_full) = (true, false, is_full);
            }
            (0..2_000).for_each(|_| world.step());
            let firing = world.heard.iter().filter(|(_, heard)| heard.last().unwrap().0).count();
            let full = if is_full { world.nodes.len() } else { 0 };
            assert_eq!(firing, full, "seed {seed}: {:?}", world.heard);
        }
        assert!(world.nodes.iter().all(|node| node.sentry.ledger().is_empty()), "seed {seed}");
        world
    }

    fn disturb(&mut self, faults: Faults) {
        let n = self.dice.usize(..self.nodes.len());
        let may_die = faults == Faults::Partitions || self.nodes.iter().all(|node| node.is_up);
        let node = &mut self.nodes[n];
        let loses_answer = matches!(node.post, Some(Post::Taken));
        match self.dice.u8(..10) {
            0 | 1 => self.leader = Some((Term(self.ms), id(n))),
            2 => self.leader = None,
            3 | 4 if may_die && (faults > Faults::Failovers || !loses_answer) => {
                self.lost_answers += usize::from(loses_answer);
                let kept = serde_json::to_string(node.sentry.ledger()).unwrap();
                let again = started(n, &mut self.dice, serde_json::from_str(&kept).unwrap());
                *node = Node { is_up: false, is_full: node.is_full, ..again };
            }
            5 => self.nodes.iter_mut().for_each(|node| node.is_up = true),
            6 | 7 if faults == Faults::Partitions => node.side = !node.side,
            _ => node.is_full = !node.is_full,
        }
    }

    fn step(&mut self) {
        self.ms += 50;
        let n = self.dice.usize(..self.nodes.len());
        if !self.nodes[n].is_up {
            return;
        }
        let (moves, fails) = (self.dice.u8(..3) == 0, self.dice.u8(..5) == 0);
        match self.nodes[n].post.take_if(|_| moves) {
            Some(Post::Leaving(_)) if fails && self.faults.is_some() => self.answer(n, false),
            Some(Post::Leaving(message)) => {
                let alert = &message.body(ClusterId(1), "")["alerts"][0];
                let subject =
                    format!("{}{}", alert["labels"]["alertname"], alert["labels"]["node"]);
                let heard = (alert["status"] == "firing", alert["startsAt"].to_string());
                self.heard.entry(subject).or_default().push(heard);
                self.nodes[n].post = Some(Post::Taken);
            }
            Some(Post::Taken) => {
                let is_lost = fails && self.faults > Some(Faults::Failovers);
                self.lost_answers += usize::from(is_lost);
                self.answer(n, !is_lost);
            }
            None if self.nodes[n].asked == self.nodes.len() => self.end_round(n),
            None => self.ask(n),
        }
    }

    fn ask(&mut self, n: usize) {
        let other = self.nodes[n].asked;
        self.nodes[n].asked += 1;
        if other == n && self.dice.bool() {
            self.nodes[n].leader = self.leader.filter(|(_, id)| self.reaches(n, id.0 as usize - 1));
        } else if other != n && self.reaches(n, other) {
            let report = self.nodes[other].sentry.report();
            self.nodes[n].round.reports.insert(id(other), report);
        }
    }

    fn end_round(&mut self, n: usize) {
        let members = (0..self.nodes.len()).map(|n| (id(n), n.to_string())).collect();
        let (now, node) = (self.now(n), &mut self.nodes[n]);
        let reading = if node.is_full { Reading::Holds(String::new()) } else { Reading::Fine };
        let (leader, readings) = (node.leader, [("disk full".into(), reading)].into());
        let round = Round { leader, members, readings, ..std::mem::take(&mut node.round) };
        node.asked = 0;
        let before = node.sentry.ledger().clone();
        node.sentry.on_round(now, &self.settings, &round);
        self.go_on(n, &before);
    }

    fn answer(&mut self, n: usize, is_ok: bool) {
        let (now, before) = (self.now(n), self.nodes[n].sentry.ledger().clone());
        self.nodes[n].sentry.on_posted(now, if is_ok { Ok(()) } else { Err("no".into()) });
        self.go_on(n, &before);
    }

    fn go_on(&mut self, n: usize, before: &Ledger) {
        let now = self.now(n);
        if let Some(message) = self.nodes[n].sentry.next_message(now, &self.settings) {
            self.nodes[n].post = Some(Post::Leaving(message));
        }
        let ledger = self.nodes[n].sentry.ledger().clone();
        for other in (0..self.nodes.len()).filter(|_| ledger != *before) {
            if self.reaches(n, other) {
                self.nodes[other].sentry.on_ledger(&ledger);
            }
        }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.nodes[to].is_up && self.nodes[to].side == self.nodes[from].side
    }

    /// No two clocks agree.
    fn now(&self, n: usize) -> Now {
        at(self.ms + n as u64 * 7_003)
    }
}

fn started(n: usize, dice: &mut Rng, ledger: Ledger) -> Node {
    let (sentry, round) = (Sentry::new(id(n), dice.u64(..), ledger), Round::default());
    Node {
        sentry,
        round,
        is_up: true,
        side: false,
        is_full: false,
        leader: None,
        asked: 0,
        post: None,
    }
}

fn id(n: usize) -> NodeId {
    NodeId(n as u64 + 1)
}

fn assert_once_each(seed: u64, heard: &[(bool, String)]) {
    let is_pair = |pair: &[_]| matches!(pair, [(true, begun), (false, ended)] if begun == ended);
    let is_new = heard.iter().collect::<BTreeSet<_>>().len() == heard.len();
    assert!(heard.chunks(2).all(is_pair) && is_new, "seed {seed}: {heard:?}");
}

const SEEDS: u64 = 40;

#[test]
fn over_failovers_and_refusals_each_change_is_told_exactly_once() {
    for seed in 0..SEEDS {
        let world = World::run(seed, Faults::Failovers);
        world.heard.values().for_each(|heard| assert_once_each(seed, heard));
    }
}

#[test]
fn a_lost_answer_repeats_that_one_message_and_no_other() {
    for seed in 0..SEEDS {
        let (mut world, mut repeats) = (World::run(seed, Faults::LostAnswers), 0);
        for heard in world.heard.values_mut() {
            repeats += heard.len();
            heard.dedup();
            repeats -= heard.len();
            assert_once_each(seed, heard);
        }
        assert_eq!(repeats, world.lost_answers, "seed {seed}");
    }
}

#[test]
fn after_partitions_the_last_word_on_each_alert_is_true() {
    for seed in 0..SEEDS {
        World::run(seed, Faults::Partitions);
    }
}

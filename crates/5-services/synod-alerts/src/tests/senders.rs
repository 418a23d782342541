//! Seeded simulations of a cluster of alert managers. Peer requests, ends of rounds, webhook deliveries and
//! their responses are separate steps that interleave in any order, while leaders change and nodes crash.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use synod_base::{ClusterId, NodeId, Term};

use super::{at, settings};
use crate::{
    AlertManager, Evaluation, Notification, NotificationLog, Now, PeerReport, Round, Settings,
};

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
    alert_manager: AlertManager,
    is_up: bool,
    side: bool,
    is_full: bool,
    leader: Option<(Term, NodeId)>,
    round: Round,
    asked: usize,
    /// Its last round asked all peers.
    is_relay: bool,
    post: Option<Post>,
}

enum Post {
    Leaving(Notification),
    Taken,
}

struct World {
    rng: Rng,
    faults: Option<Faults>,
    /// Nodes may get all reports from their leader, as in a large cluster.
    has_relays: bool,
    ms: u64,
    settings: Settings,
    nodes: Vec<Node>,
    leader: Option<(Term, NodeId)>,
    /// By rule and node: whether it fires, and since when.
    received: BTreeMap<String, Vec<(bool, String)>>,
    lost_answers: usize,
}

impl World {
    fn new(size: usize, mut rng: Rng, rules: &[(&str, &str)]) -> World {
        let nodes = (0..size).map(|n| started(n, &mut rng, NotificationLog::default()));
        World {
            nodes: nodes.collect(),
            rng,
            faults: None,
            has_relays: false,
            ms: 0,
            settings: settings(rules),
            leader: None,
            received: BTreeMap::new(),
            lost_answers: 0,
        }
    }

    /// Faults; then all is healed while every disk is full; then all is well.
    fn run(seed: u64, faults: Faults) -> World {
        let rules =
            [("rules/d", "disk full"), ("rules/l", "no leader"), ("rules/m", "member down")];
        let mut rng = Rng::with_seed(seed);
        let mut world = World::new(rng.usize(3..=5), rng, &rules);
        (world.faults, world.has_relays) = (Some(faults), seed % 2 == 1);
        for _ in 0..60 {
            world.inject_fault(faults);
            (0..world.rng.u32(..150)).for_each(|_| world.step());
        }
        (world.faults, world.leader) = (None, Some((Term(world.ms + 1), id(1))));
        for is_full in [true, false] {
            for node in &mut world.nodes {
                (node.is_up, node.side, node.is_full) = (true, false, is_full);
            }
            (0..2_000).for_each(|_| world.step());
            let firing =
                world.received.iter().filter(|(_, received)| received.last().unwrap().0).count();
            let full = if is_full { world.nodes.len() } else { 0 };
            assert_eq!(firing, full, "seed {seed}: {:?}", world.received);
        }
        assert!(
            world.nodes.iter().all(|node| node.alert_manager.notification_log().is_empty()),
            "seed {seed}"
        );
        world
    }

    fn inject_fault(&mut self, faults: Faults) {
        let n = self.rng.usize(..self.nodes.len());
        let may_die = faults == Faults::Partitions || self.nodes.iter().all(|node| node.is_up);
        let node = &mut self.nodes[n];
        let loses_answer = matches!(node.post, Some(Post::Taken));
        match self.rng.u8(..10) {
            0 | 1 => self.leader = Some((Term(self.ms), id(n))),
            2 => self.leader = None,
            3 | 4 if may_die && (faults > Faults::Failovers || !loses_answer) => {
                self.lost_answers += usize::from(loses_answer);
                let kept = serde_json::to_string(node.alert_manager.notification_log()).unwrap();
                let again = started(n, &mut self.rng, serde_json::from_str(&kept).unwrap());
                *node = Node { is_up: false, is_full: node.is_full, ..again };
            }
            5 => self.nodes.iter_mut().for_each(|node| node.is_up = true),
            6 | 7 if faults == Faults::Partitions => node.side = !node.side,
            _ => node.is_full = !node.is_full,
        }
    }

    fn step(&mut self) {
        self.ms += 50;
        let n = self.rng.usize(..self.nodes.len());
        if !self.nodes[n].is_up {
            return;
        }
        let (moves, fails) = (self.rng.u8(..3) == 0, self.rng.u8(..5) == 0);
        match self.nodes[n].post.take_if(|_| moves) {
            Some(Post::Leaving(_)) if fails && self.faults.is_some() => self.answer(n, false),
            Some(Post::Leaving(message)) => {
                self.receive(&message);
                self.nodes[n].post = Some(Post::Taken);
            }
            Some(Post::Taken) => {
                let is_lost = fails && self.faults > Some(Faults::Failovers);
                self.lost_answers += usize::from(is_lost);
                self.answer(n, !is_lost);
            }
            None if self.nodes[n].asked == self.nodes.len() => {
                self.nodes[n].is_relay = self.has_relays;
                self.end_round(n);
            }
            None if self.ask_relay(n) => self.end_round(n),
            None => self.ask(n),
        }
    }

    fn receive(&mut self, message: &Notification) {
        let alert = &message.body(ClusterId(1), "")["alerts"][0];
        let key = format!("{}{}", alert["labels"]["alertname"], alert["labels"]["node"]);
        let received = (alert["status"] == "firing", alert["startsAt"].to_string());
        self.received.entry(key).or_default().push(received);
    }

    /// Runs a minute of rounds without randomness. Only the notifications of `posting` reach the webhook.
    fn run_rounds(&mut self, posting: &[usize]) {
        for _ in 0..60 {
            self.ms += 1_000;
            for n in 0..self.nodes.len() {
                (0..self.nodes.len()).for_each(|_| self.ask(n));
                self.nodes[n].leader = self.leader_known_to(n);
                self.end_round(n);
                if let Some(Post::Leaving(message)) =
                    self.nodes[n].post.take_if(|_| posting.contains(&n))
                {
                    self.receive(&message);
                    self.answer(n, true);
                }
            }
        }
    }

    fn ask_relay(&mut self, n: usize) -> bool {
        let (node, Some((_, leader))) = (&self.nodes[n], self.leader) else { return false };
        let relay = leader.0 as usize - 1;
        if node.asked > 0
            || node.alert_manager.must_ask_all()
            || relay == n
            || !self.reaches(n, relay)
            || !self.nodes[relay].is_relay
        {
            return false;
        }
        let sent = serde_json::to_vec(&self.nodes[relay].alert_manager.report_for_all()).unwrap();
        let node = &mut self.nodes[n];
        node.round.reports =
            serde_json::from_slice::<PeerReport>(&sent).unwrap().unpack(leader, id(n));
        (node.leader, node.is_relay) = (self.leader, false);
        true
    }

    fn ask(&mut self, n: usize) {
        let other = self.nodes[n].asked;
        self.nodes[n].asked += 1;
        if other == n && self.rng.bool() {
            self.nodes[n].leader = self.leader_known_to(n);
        } else if other != n && self.reaches(n, other) {
            let report = self.nodes[other].alert_manager.report();
            self.nodes[n].round.reports.insert(id(other), report);
        }
    }

    fn end_round(&mut self, n: usize) {
        let members = (0..self.nodes.len()).map(|n| (id(n), n.to_string())).collect();
        let (now, node) = (self.now(n), &mut self.nodes[n]);
        let reading =
            if node.is_full { Evaluation::Holds(String::new()) } else { Evaluation::Fine };
        let (leader, readings) = (node.leader, [("disk full".into(), reading)].into());
        let round = Round { leader, members, readings, ..std::mem::take(&mut node.round) };
        node.asked = 0;
        let before = node.alert_manager.notification_log().clone();
        node.alert_manager.on_round(now, &self.settings, &round);
        self.notify_and_gossip(n, &before);
    }

    fn answer(&mut self, n: usize, is_ok: bool) {
        let (now, before) = (self.now(n), self.nodes[n].alert_manager.notification_log().clone());
        self.nodes[n].alert_manager.on_posted(now, if is_ok { Ok(()) } else { Err("no".into()) });
        self.notify_and_gossip(n, &before);
    }

    fn notify_and_gossip(&mut self, n: usize, before: &NotificationLog) {
        let now = self.now(n);
        if let Some(message) = self.nodes[n].alert_manager.next_notification(now, &self.settings) {
            self.nodes[n].post = Some(Post::Leaving(message));
        }
        let log = self.nodes[n].alert_manager.notification_log().clone();
        for other in (0..self.nodes.len()).filter(|_| log != *before) {
            if self.reaches(n, other) {
                self.nodes[other].alert_manager.on_notification_log(&log);
            }
        }
    }

    fn leader_known_to(&self, n: usize) -> Option<(Term, NodeId)> {
        self.leader.filter(|(_, id)| self.reaches(n, id.0 as usize - 1))
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.nodes[to].is_up && self.nodes[to].side == self.nodes[from].side
    }

    /// No two clocks agree.
    fn now(&self, n: usize) -> Now {
        at(self.ms + n as u64 * 7_003)
    }
}

fn started(n: usize, rng: &mut Rng, log: NotificationLog) -> Node {
    let (alert_manager, round) = (AlertManager::new(id(n), rng.u64(..), log), Round::default());
    Node {
        alert_manager,
        round,
        is_up: true,
        side: false,
        is_full: false,
        leader: None,
        asked: 0,
        is_relay: false,
        post: None,
    }
}

fn id(n: usize) -> NodeId {
    NodeId(n as u64 + 1)
}

fn assert_once_each(seed: u64, received: &[(bool, String)]) {
    let is_pair = |pair: &[_]| matches!(pair, [(true, begun), (false, ended)] if begun == ended);
    let is_new = received.iter().collect::<BTreeSet<_>>().len() == received.len();
    assert!(received.chunks(2).all(is_pair) && is_new, "seed {seed}: {received:?}");
}

fn seeds() -> std::ops::Range<u64> {
    synod_features::seeds(synod_features::by_tier(5, 40))
}

#[test]
fn over_failovers_and_refusals_each_change_is_delivered_exactly_once() {
    for seed in seeds() {
        let world = World::run(seed, Faults::Failovers);
        world.received.values().for_each(|received| assert_once_each(seed, received));
    }
}

#[test]
fn a_lost_answer_repeats_that_one_message_and_no_other() {
    for seed in seeds() {
        let (mut world, mut repeats) = (World::run(seed, Faults::LostAnswers), 0);
        for received in world.received.values_mut() {
            repeats += received.len();
            received.dedup();
            repeats -= received.len();
            assert_once_each(seed, received);
        }
        assert_eq!(repeats, world.lost_answers, "seed {seed}");
    }
}

#[test]
fn after_partitions_the_last_word_on_each_alert_is_true() {
    for seed in seeds() {
        World::run(seed, Faults::Partitions);
    }
}

#[test]
fn an_alert_is_sent_again_after_a_late_resolved_from_the_other_side_of_a_partition() {
    let mut world = World::new(3, Rng::with_seed(0), &[("rules/d", "disk full")]);
    let firing = |world: &World| Vec::from_iter(world.received.values().flatten().map(|one| one.0));
    (world.leader, world.nodes[2].is_full) = (Some((Term(1), id(0))), true);
    world.run_rounds(&[0]);
    // The first sender's `resolved` stays in flight.
    world.nodes[2].is_full = false;
    world.run_rounds(&[]);
    // That node is cut off. The next sender repeats `resolved`, and then the alert fires again.
    (world.leader, world.nodes[0].side) = (Some((Term(2), id(1))), true);
    world.run_rounds(&[1]);
    world.nodes[2].is_full = true;
    world.run_rounds(&[1]);
    assert_eq!(firing(&world), [true, false, true]);

    world.run_rounds(&[0, 1]);
    assert_eq!(firing(&world), [true, false, true, false]);
    world.nodes[0].side = false;
    world.run_rounds(&[0, 1]);
    assert_eq!(firing(&world), [true, false, true, false, true]);
}

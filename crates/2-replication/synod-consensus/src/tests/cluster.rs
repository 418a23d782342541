//! Hosts on a network that loses, reorders and duplicates by seed, watched for safety after each step:
//! one leader a term, one entry a position, and no read older than what it must see.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::{ConsensusProtocol, Entry, LogIndex, NodeId, Term};

use super::host::{Delivery, Disk, Host, first_disk};
use crate::core::*;

/// The output of a failed test names the protocol.
pub(crate) fn for_each_protocol(scenario: impl Fn(ConsensusProtocol)) {
    for protocol in ConsensusProtocol::ALL {
        eprintln!("running over {protocol}");
        scenario(protocol);
    }
}

pub(crate) struct Cluster {
    /// If set, only the links to and from this node work.
    pub(crate) hub: Option<NodeId>,
    /// How many messages have been sent.
    pub(crate) message_count: usize,
    pub(crate) hosts: BTreeMap<NodeId, Host>,
    pub(crate) rng: fastrand::Rng,
    pub(crate) network: Vec<Delivery>,
    /// Nodes that nobody reaches.
    pub(crate) isolated: BTreeSet<NodeId>,
    /// What was done, for comparing two runs.
    pub(crate) trace: Vec<String>,
    seed: u64,
    leaders: BTreeMap<Term, NodeId>,
    committed: BTreeMap<LogIndex, Term>,
    chosen: BTreeMap<LogIndex, Entry>,
    reads: BTreeMap<ReadContext, LogIndex>,
}

impl Cluster {
    pub(crate) fn new(protocol: ConsensusProtocol, seed: u64, voters: &[u64]) -> Self {
        let disk = first_disk(protocol, voters);
        let hosts = voters
            .iter()
            .map(|&id| (NodeId(id), Host::new(NodeId(id), seed, disk.clone())))
            .collect();
        Cluster {
            hub: None,
            message_count: 0,
            hosts,
            rng: fastrand::Rng::with_seed(seed),
            network: Vec::new(),
            isolated: BTreeSet::new(),
            trace: Vec::new(),
            seed,
            leaders: BTreeMap::new(),
            committed: BTreeMap::new(),
            chosen: BTreeMap::new(),
            reads: BTreeMap::new(),
        }
    }

    /// A cluster in which `leader` leads and has committed in its term.
    pub(crate) fn led_by(
        protocol: ConsensusProtocol,
        seed: u64,
        voters: &[u64],
        leader: u64,
    ) -> Self {
        let mut cluster = Cluster::new(protocol, seed, voters);
        cluster.elect(leader);
        assert!(cluster.status(leader).committed_in_term);
        cluster
    }

    pub(crate) fn host(&mut self, id: u64) -> &mut Host {
        self.hosts.get_mut(&NodeId(id)).unwrap()
    }

    pub(crate) fn status(&self, id: u64) -> CoreStatus {
        self.hosts[&NodeId(id)].core.status()
    }

    pub(crate) fn add_empty_node(&mut self, id: u64) {
        let host = Host::new(NodeId(id), self.seed, Disk::default());
        self.hosts.insert(NodeId(id), host);
    }

    pub(crate) fn elect(&mut self, id: u64) {
        self.host(id).core.campaign();
        self.settle();
        assert_eq!(self.status(id).role, Role::Leader);
    }

    /// The leader of the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.hosts
            .values()
            .filter(|h| h.core.status().role == Role::Leader)
            .max_by_key(|h| h.core.status().term)
            .map(|h| h.id)
    }

    pub(crate) fn propose(&mut self, id: u64, payload: &str) -> Result<(), ProposeError> {
        self.host(id).core.propose(vec![Bytes::copy_from_slice(payload.as_bytes())])
    }

    pub(crate) fn change(&mut self, id: u64, changes: &[MemberChange]) -> Membership {
        let change = MembershipChange::of(changes.to_vec());
        self.host(id).core.propose_change(&change).unwrap();
        self.settle();
        self.run_ticks(5);
        self.host(id).engine.membership.clone()
    }

    pub(crate) fn read(&mut self, id: u64) -> Result<ReadContext, ReadRefused> {
        let must_see = self.chosen.keys().last().copied().unwrap_or_default();
        let context = self.host(id).read()?;
        self.reads.insert(context, must_see);
        Ok(context)
    }

    pub(crate) fn crash(&mut self, id: u64, kept: usize) {
        let host = self.hosts.remove(&NodeId(id)).unwrap();
        let seed = self.rng.u64(..);
        self.hosts.insert(NodeId(id), host.crash(seed, kept));
    }

    /// Lets everything that is under way arrive, in order, without any time passing.
    pub(crate) fn settle(&mut self) {
        loop {
            self.process_all();
            if self.network.is_empty() {
                return;
            }
            for delivery in std::mem::take(&mut self.network) {
                self.deliver(delivery);
            }
        }
    }

    pub(crate) fn run_ticks(&mut self, count: usize) {
        for _ in 0..count {
            for host in self.hosts.values_mut() {
                host.core.tick();
            }
            self.settle();
        }
    }

    pub(crate) fn process_all(&mut self) {
        for host in self.hosts.values_mut() {
            host.process_outputs();
            self.message_count += host.outbox.len();
            self.network.append(&mut host.outbox);
        }
        self.check_safety();
    }

    pub(crate) fn deliver(&mut self, delivery: Delivery) {
        let (from, to) = (delivery.from, delivery.message.to);
        let snapshot = delivery.engine.is_some();
        let cut = self.isolated.contains(&from)
            || self.isolated.contains(&to)
            || self.hub.is_some_and(|hub| hub != from && hub != to);
        let delivered = !cut
            && self.hosts.get_mut(&to).is_some_and(|host| {
                host.receive(delivery).unwrap();
                true
            });
        if let Some(sender) = self.hosts.get_mut(&from) {
            if snapshot {
                sender.core.report_snapshot(to, delivered);
            } else if !delivered {
                sender.core.report_unreachable(to);
            }
        }
    }

    /// Random deliveries, ticks, syncs, requests and faults.
    pub(crate) fn run_random_steps(&mut self, count: usize) {
        for host in self.hosts.values_mut() {
            host.auto_sync = false;
        }
        let ids: Vec<NodeId> = self.hosts.keys().copied().collect();
        for step in 0..count {
            let id = ids[self.rng.usize(..ids.len())];
            let what = self.rng.u32(..100);
            match what {
                0..50 if !self.network.is_empty() => self.random_delivery(),
                50..70 => self.host(id.0).core.tick(),
                70..84 => {
                    let writes = self.rng.usize(..3);
                    self.host(id.0).sync(writes);
                }
                84..91 => {
                    let _ = self.propose(id.0, &format!("{step}"));
                }
                91..96 => drop(self.read(id.0)),
                96 => {
                    let at = self.host(id.0).engine.at.index;
                    let upto = LogIndex(at.0.saturating_sub(self.rng.u64(0..4)));
                    self.host(id.0).compact(upto);
                }
                97 => {
                    let kept = self.rng.usize(..3);
                    self.crash(id.0, kept);
                }
                98 => {
                    if let Some(leader) = self.leader() {
                        self.host(leader.0).core.transfer_leader(id);
                    }
                }
                _ => {}
            }
            self.process_all();
            let status = self.status(id.0);
            self.trace.push(format!("{what} {id} {status:?} {}", self.network.len()));
        }
    }

    fn random_delivery(&mut self) {
        let delivery = self.network.swap_remove(self.rng.usize(..self.network.len()));
        match self.rng.u32(..10) {
            0 if delivery.engine.is_none() => {}
            1 if delivery.engine.is_none() => {
                self.network.push(delivery.clone());
                self.deliver(delivery);
            }
            _ => self.deliver(delivery),
        }
    }

    /// All faults end; then every member must reach the same state with everything ever applied in it.
    pub(crate) fn heal(&mut self) {
        self.isolated.clear();
        self.hub = None;
        for host in self.hosts.values_mut() {
            host.auto_sync = true;
        }
        self.run_ticks(60);
        let leader = self.leader().expect("a healed cluster elects a leader");
        self.propose(leader.0, "after the faults").unwrap();
        self.settle();
        self.run_ticks(10);
        let members = self.hosts[&leader].engine.membership.all();
        for id in members {
            let history = &self.hosts[&id].engine.history;
            assert_eq!(history, &self.chosen, "node {id} lost or invented something");
        }
    }

    /// What must hold at any time.
    fn check_safety(&mut self) {
        for host in self.hosts.values_mut() {
            host.core.check();
            let status = host.core.status();
            // A sole voter leads before its term is durable, but nobody can observe that.
            if status.role == Role::Leader && host.disk.hard_state.term == status.term {
                let leader = *self.leaders.entry(status.term).or_insert(host.id);
                assert_eq!(leader, host.id, "two leaders in term {}", status.term);
            }
            let known = self.chosen.len() as u64 + super::host::FIRST.index.0;
            for (index, entry) in host.engine.history.range(LogIndex(known.saturating_sub(8))..) {
                let chosen = self.chosen.entry(*index).or_insert_with(|| entry.clone());
                assert_eq!(chosen, entry, "two entries at one position");
            }
            let entry_term = host.core.term_at(status.commit_index).unwrap();
            let first_seen = *self.committed.entry(status.commit_index).or_insert(entry_term);
            assert_eq!(first_seen, entry_term, "two entries were committed at one position");
            for (context, index) in &host.reads {
                let must_see = self.reads[context];
                assert!(*index >= must_see, "a read at {index} misses what was applied");
            }
        }
    }
}

//! Reads of one partition while its leader is replaced, with and without leader leases.
//!
//! A rising number is written at every node, and read at every node and through each at the first leader. No
//! read may return less than was acknowledged before it began. The first leader has the slowest clock that
//! leases allow.

use std::collections::BTreeMap;

use synod_base::disk::Crash;
use synod_base::{ConsensusProtocol, FormatVersion, GroupId, NodeId, Wire};
use synod_node::{Request, RequestToken, Response, Start, Tuning};
use synod_request::groups::{Call, LeaderCall, Outcome, PartitionKind};
use synod_request::rows::{Answer, Command, Query, Span, Txn};

use crate::faults::MILLIS;
use crate::host::{Clock, Host, members};
use crate::network::LinkQuality;
use crate::world::{World, WorldOutput};

const GROUP: GroupId = GroupId(2);
const FIRST: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
const STEP_MS: u64 = 5;

struct Register {
    world: World,
    nodes: Vec<NodeId>,
    last_token: u64,
    waiting: BTreeMap<RequestToken, Operation>,
    acknowledged: u64,
    /// The node that acknowledged the last write.
    leader: NodeId,
    /// The reads that the first leader has answered, by the caller's node.
    read_counts: BTreeMap<NodeId, u64>,
}

enum Operation {
    Write(u64),
    Read { at: NodeId, least: u64 },
}

impl Register {
    /// Only the first leader may have the setting.
    fn start(
        protocol: ConsensusProtocol,
        count: u64,
        format: FormatVersion,
        has_leases: bool,
    ) -> Self {
        eprintln!("{protocol}, {count} nodes, format {format}, leases: {has_leases}");
        let mut rng = fastrand::Rng::with_seed(count);
        let mut world = World::new(&mut rng, LinkQuality::HEALTHY);
        let nodes = Vec::from_iter((1..=count).map(NodeId));
        for &id in &nodes {
            let clock = Clock::new(id.0 << 36, if id == FIRST { -110_000 } else { 110_000 });
            let start = Start::Bootstrap(members(count), protocol, format);
            let mut host = Host::new(id, rng.u64(..), clock, start, 1 << 20);
            (host.tuning, host.has_leader_leases) = (Tuning::ALL, has_leases && id == FIRST);
            host.has_instant_tasks = true;
            world.hosts.insert(id, host);
            world.start(id).unwrap();
        }
        let (last_token, waiting, acknowledged, leader, read_counts) = Default::default();
        let mut new =
            Register { world, nodes, last_token, waiting, acknowledged, leader, read_counts };
        new.wait(3_000);
        for id in new.nodes.clone().into_iter().rev() {
            let groups = vec![(GROUP, new.nodes.clone())];
            new.call(id, id, Call::Create { kind: PartitionKind::ROWS, protocol, groups });
            new.wait(20);
        }
        new.wait(300);
        new.call_leader(FIRST, FIRST, LeaderCall::Write(Command::Own(Span::default()).to_bytes()));
        new.run(30);
        assert_eq!(new.leader, FIRST);
        new
    }

    fn call(&mut self, from: NodeId, node: NodeId, call: Call) -> RequestToken {
        self.last_token += 1;
        self.world.ask(from, RequestToken(self.last_token), Request::Groups { node, call });
        RequestToken(self.last_token)
    }

    fn call_leader(&mut self, from: NodeId, node: NodeId, call: LeaderCall) -> RequestToken {
        self.call(from, node, Call::Leader { group: GROUP, call })
    }

    fn read(&mut self, from: NodeId, at: NodeId) {
        let query = Query::Txn(Txn::default().get(1_u64));
        let token = self.call_leader(from, at, LeaderCall::Read(query.to_bytes()));
        self.waiting.insert(token, Operation::Read { at, least: self.acknowledged });
    }

    fn write(&mut self, at: NodeId) {
        let value = self.world.now;
        let command = Command::Txn(Txn::default().put(1_u64, value.to_bytes()));
        let token = self.call_leader(at, at, LeaderCall::Write(command.to_bytes()));
        self.waiting.insert(token, Operation::Write(value));
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / STEP_MS {
            for id in self.nodes.clone() {
                self.read(id, id);
                self.read(id, FIRST);
                self.write(id);
            }
            self.wait(STEP_MS);
        }
    }

    fn wait(&mut self, millis: u64) {
        let end = self.world.now + millis * MILLIS;
        while self.world.step(end) {}
        for output in self.world.take_outputs() {
            if let WorldOutput::Reply(node, token, reply) = output
                && let Some(operation) = self.waiting.remove(&token)
                && let Ok((_, Response::Groups(Ok(Outcome::Answer(bytes))))) = *reply
                && let Ok(Answer::Txn(result)) = Answer::from_bytes(bytes)
            {
                match operation {
                    Operation::Write(value) if value > self.acknowledged => {
                        (self.acknowledged, self.leader) = (value, node);
                    }
                    Operation::Write(_) => {}
                    Operation::Read { at, least } => {
                        let value =
                            result.values[0].clone().map_or(Ok(0), u64::from_bytes).unwrap();
                        assert!(value >= least, "stale read at {at} through {node}");
                        *self.read_counts.entry(node).or_default() += u64::from(at == FIRST);
                    }
                }
            }
        }
        assert_eq!(self.world.violations, []);
    }

    fn isolate(&mut self, id: NodeId) {
        for &other in &self.nodes {
            self.world.network.cut(id, other);
            self.world.network.cut(other, id);
        }
    }

    /// As if a firewall rejected connections to the first leader, which starts the fast failover.
    fn refuse_connections(&mut self) {
        // A frame that is still on its way would end the suspicion.
        self.wait(1);
        for host in self.world.hosts.values_mut().filter(|host| host.id != FIRST) {
            host.process.as_mut().unwrap().node.on_peer_refused(FIRST);
        }
    }

    /// Runs until another node acknowledges a write, and then for longer than a lease.
    fn expect_successor_within(&mut self, millis: u64) {
        let deadline = self.world.now + millis * MILLIS;
        while self.leader == FIRST {
            assert!(self.world.now < deadline, "no successor after {millis} ms");
            self.run(STEP_MS);
        }
        self.run(250);
    }

    /// Lets the lease expire, and gets a new one.
    fn renew_lease(&mut self) {
        self.wait(250);
        assert!(self.answers_read_from(FIRST));
    }

    fn answers_read_from(&mut self, node: NodeId) -> bool {
        self.read_counts.clear();
        self.read(node, FIRST);
        for _ in 0..50 {
            self.wait(1);
            if self.read_counts.get(&node) > Some(&0) {
                return true;
            }
        }
        false
    }
}

fn with_leases(counts: &[u64], scenario: impl Fn(Register)) {
    for protocol in ConsensusProtocol::ALL {
        for &count in counts {
            let mut register = Register::start(protocol, count, FormatVersion::CURRENT, true);
            register.renew_lease();
            scenario(register);
        }
    }
}

#[test]
fn a_leader_reads_alone_only_with_the_setting_and_the_format_and_not_for_long() {
    for protocol in ConsensusProtocol::ALL {
        for (format, has_leases) in
            [(FormatVersion::V5, true), (FormatVersion::V5, false), (FormatVersion::V4, true)]
        {
            let mut register = Register::start(protocol, 3, format, has_leases);
            register.renew_lease();
            register.isolate(FIRST);
            assert_eq!(
                register.answers_read_from(FIRST),
                has_leases && format == FormatVersion::V5
            );
            register.wait(225);
            assert!(!register.answers_read_from(FIRST));
        }
    }
}

#[test]
fn the_fast_failover_waits_for_the_lease_and_no_longer() {
    with_leases(&[3, 5], |mut register| {
        register.isolate(FIRST);
        register.refuse_connections();
        register.expect_successor_within(600);
    });
}

#[test]
fn a_follower_keeps_its_promise_across_a_restart() {
    with_leases(&[3], |mut register| {
        // Only the second node grants the last lease, so only it can stop the third.
        register.wait(100);
        register.world.network.cut(FIRST, THIRD);
        register.renew_lease();
        register.isolate(FIRST);
        register.world.crash(SECOND, Crash::KeepEverything);
        register.world.start(SECOND).unwrap();
        register.refuse_connections();
        register.expect_successor_within(3_000);
    });
}

#[test]
fn a_lease_runs_out_while_its_leader_is_paused_or_idle() {
    for pause_ms in [0, 600] {
        with_leases(&[3], |mut register| {
            register.wait(600 - pause_ms);
            register.world.pause(FIRST, pause_ms * MILLIS);
            register.isolate(FIRST);
            register.refuse_connections();
            register.expect_successor_within(600);
            register.run(pause_ms);
        });
    }
}

#[test]
fn a_transfer_waits_for_the_lease_only_if_the_leader_misses_the_election() {
    for is_heard in [true, false] {
        with_leases(&[3, 5], |mut register| {
            let mut voters = register.nodes.clone();
            voters.swap(0, 1);
            register.call_leader(FIRST, FIRST, LeaderCall::Reconfigure(voters));
            // The order to take over is on its way.
            register.wait(0);
            if !is_heard {
                register.isolate(FIRST);
            }
            register.expect_successor_within(if is_heard { 120 } else { 600 });
        });
    }
}

#[test]
fn a_change_of_members_ends_the_lease() {
    with_leases(&[3], |mut register| {
        register.isolate(FIRST);
        register.call_leader(FIRST, FIRST, LeaderCall::Reconfigure(vec![FIRST, SECOND]));
        register.wait(1);
        assert!(!register.answers_read_from(FIRST));
    });
}

#[test]
fn a_caller_that_has_voted_again_rejects_the_old_leaders_answer() {
    for protocol in ConsensusProtocol::ALL {
        let mut register = Register::start(protocol, 3, FormatVersion::CURRENT, false);
        // An idle leader sends no heartbeats, so it does not learn of its successor before it answers.
        register.wait(600);
        register.isolate(FIRST);
        register.refuse_connections();
        register.wait(300);
        register.write(SECOND);
        register.write(THIRD);
        register.wait(100);
        assert_ne!(register.leader, FIRST);
        register.world.network.heal();
        register.world.network.cut(register.leader, FIRST);
        assert!(!register.answers_read_from(if register.leader == SECOND {
            THIRD
        } else {
            SECOND
        }));
    }
}

//! Direct reads with one peer need a majority in the leader's term, whatever the clocks say.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{ConsensusProtocol, FormatVersion, GroupId, Instant, NodeId, Wire};
use synod_node::{Readers, Request, RequestToken, Start};
use synod_request::groups::{Call, LeaderCall, PartitionKind};
use synod_resp::partition::{self, Batch, Ticket};

use crate::faults::MILLIS;
use crate::host::{Clock, Host, members};
use crate::network::LinkQuality;
use crate::world::World;

const GROUP: GroupId = GroupId(2);
const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);

/// One Redis partition with the key `k`.
struct Partition {
    world: World,
    /// For reads, the leader's clocks stand still.
    clocks: (Instant, Duration),
}

impl Partition {
    fn start(protocol: ConsensusProtocol, count: u64, format: FormatVersion) -> Self {
        let mut rng = fastrand::Rng::with_seed(count);
        let mut world = World::new(&mut rng, LinkQuality::HEALTHY);
        let nodes = Vec::from_iter((1..=count).map(NodeId));
        for &id in &nodes {
            let start = Start::Bootstrap(members(count), protocol, format);
            let mut host = Host::new(id, rng.u64(..), Clock::new(0, 0), start, 1 << 20);
            host.has_instant_tasks = true;
            world.hosts.insert(id, host);
            world.start(id).unwrap();
        }
        wait(&mut world, 3_000);
        for &node in nodes.iter().rev() {
            let groups = vec![(GROUP, nodes.clone())];
            let call = Call::Create { kind: PartitionKind::REDIS, protocol, groups };
            world.ask(node, RequestToken(node.0), Request::Groups { node, call });
            wait(&mut world, 20);
        }
        wait(&mut world, 300);
        let call = LeaderCall::Execute(redis_call("set k abc").to_bytes());
        let call = Call::Leader { group: GROUP, call };
        world.ask(LEADER, RequestToken(100), Request::Groups { node: LEADER, call });
        wait(&mut world, 150);
        let (host, soon) = (&world.hosts[&LEADER], world.now + 5 * MILLIS);
        let clocks = (host.clock.at(soon), host.read_wall_clock(soon));
        Partition { world, clocks }
    }

    fn readers(&self, id: NodeId) -> Readers {
        self.world.hosts[&id].process.as_ref().unwrap().node.readers()
    }

    fn read(&self, at: NodeId, peer: NodeId) -> Option<Bytes> {
        let (own, call, clocks) = (self.readers(at), redis_call("strlen k"), || self.clocks);
        assert_eq!(own.read_directly(GROUP, &call, clocks), None);
        let (read, question) =
            own.begin_peer_read(GROUP, peer, &call, || call.to_bytes(), clocks)?;
        let answer = self.readers(peer).answer_peer_read(at, question, clocks).unwrap();
        own.finish_peer_read(read, answer).unwrap()
    }
}

fn wait(world: &mut World, millis: u64) {
    let end = world.now + millis * MILLIS;
    while world.step(end) {}
}

fn redis_call(command: &str) -> partition::Call {
    let commands = vec![command.split(' ').map(|word| word.to_owned().into()).collect()];
    let batch = Batch { ticket: Ticket { lane: 0, number: 1 }, commands, ..Batch::default() };
    partition::Call { partition: 0, partitions: 1, request: partition::Request::Run(batch) }
}

#[test]
fn a_replaced_leader_with_stopped_clocks_serves_no_read() {
    for protocol in ConsensusProtocol::ALL {
        let mut partition = Partition::start(protocol, 3, FormatVersion::CURRENT);
        assert_eq!(partition.readers(LEADER).peers_for_read(GROUP).count(), 2);
        assert_eq!(Vec::from_iter(partition.readers(FOLLOWER).peers_for_read(GROUP)), [LEADER]);
        assert_eq!(partition.read(LEADER, FOLLOWER).unwrap(), ":3\r\n");
        assert_eq!(partition.read(FOLLOWER, LEADER).unwrap(), ":3\r\n");
        partition.world.pause(LEADER, 10_000 * MILLIS);
        wait(&mut partition.world, 5_000);
        for other in [FOLLOWER, NodeId(3)] {
            assert_eq!(partition.read(LEADER, other), None);
            assert_eq!(partition.read(other, LEADER), None);
        }
    }
}

#[test]
fn five_voters_or_an_older_format_need_a_call() {
    for (count, format) in [(5, FormatVersion::CURRENT), (3, FormatVersion::V4)] {
        let partition = Partition::start(ConsensusProtocol::Raft, count, format);
        for (at, peer) in [(LEADER, FOLLOWER), (FOLLOWER, LEADER)] {
            assert_eq!(partition.readers(at).peers_for_read(GROUP).count(), 0);
            assert_eq!(partition.read(at, peer), None);
        }
    }
}

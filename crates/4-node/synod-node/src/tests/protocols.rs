//! The coordination group over Paxos, and changes of its protocol.

use std::time::Duration;

use synod_base::ConsensusProtocol::{self, Paxos, Raft};
use synod_base::NodeId;
use synod_base::disk::Crash;

use crate::frame::Frame;
use crate::tests::world::World;
use crate::tests::{get, put, seconds};
use crate::{Request, Response, Start};

impl World {
    fn set_protocol(&mut self, at: NodeId, protocol: ConsensusProtocol) -> Response {
        self.ask(at, Request::SetConsensus(protocol)).unwrap().1
    }

    fn assert_protocol(&mut self, at: NodeId, protocol: ConsensusProtocol) {
        assert_eq!(self.ask(at, Request::Consensus).unwrap().1, Response::Consensus(protocol));
    }
}

#[test]
fn fifty_changes_under_load_fail_no_request_and_keep_the_term() {
    let mut world = World::new(3);
    let nodes = [1, 2, 3].map(NodeId);
    let term = world.node(nodes[0]).status().term;
    for round in 0..50 {
        let (protocol, started) = ([Paxos, Raft][round % 2], world.now);
        let mut tokens = vec![world.request(nodes[round % 3], Request::SetConsensus(protocol))];
        for _ in 0..12 {
            for node in nodes {
                tokens.extend([put("k", "v"), get("k", true)].map(|r| world.request(node, r)));
            }
            world.deliver_one_hop();
        }
        for token in tokens {
            assert_eq!(world.wait_for(token).unwrap().0.term, term);
        }
        assert!(world.now <= started + Duration::from_millis(50));
        nodes.into_iter().for_each(|node| world.assert_protocol(node, protocol));
    }
}

#[test]
fn a_joining_member_learns_the_protocol_and_keeps_it_across_a_crash() {
    let mut world = World::new(1);
    world.set_protocol(NodeId(1), Paxos);
    world.write(NodeId(1), "k", "v");
    let add = Request::MemberAdd { peer_urls: vec!["http://10.0.0.2:2380".into()], learner: true };
    let Ok((_, Response::Members { subject: Some(new), .. })) = world.ask(NodeId(1), add) else {
        panic!("the member was not added")
    };
    world.add_host(new.id, Start::Join);
    world.advance(seconds(2));
    assert_eq!(world.read(new.id, "k").unwrap(), "v");
    world.cut.insert(new.id);
    for node in [NodeId(1), new.id] {
        world.crash(node, Crash::LoseUnsynced);
        world.start(node);
        // As in a server, the first turn precedes all requests.
        world.drive(node);
        world.assert_protocol(node, Paxos);
    }
}

#[test]
fn a_change_is_refused_while_a_member_ignores_the_poll_as_older_versions_do() {
    let mut world = World::new(3);
    let (leader, old) = (world.leader().unwrap(), world.follower());
    world.passes =
        Some(Box::new(move |_, to, frame| to != old || !matches!(frame, Frame::Refuse { .. })));
    let Response::ConsensusRefused(refusal) = world.set_protocol(leader, Paxos) else {
        panic!("it was not refused")
    };
    assert_eq!(refusal.0.iter().map(|member| member.id).collect::<Vec<_>>(), [old]);
    assert!(refusal.to_string().contains("older version"), "{refusal}");
    world.assert_protocol(leader, Raft);
    world.passes = None;
    assert_eq!(world.set_protocol(leader, Paxos), Response::Consensus(Paxos));
}

#[test]
fn a_hub_that_is_behind_takes_writes_within_five_seconds_only_with_paxos() {
    for protocol in ConsensusProtocol::ALL {
        let mut world = World::new(5);
        let (leader, hub) = (world.leader().unwrap(), world.follower());
        world.set_protocol(leader, protocol);
        world.cut = [hub].into();
        world.write(leader, "missed", "v");
        world.cut = [leader].into();
        world.passes = Some(Box::new(move |from, to, _| from == hub || to == hub));
        world.advance(seconds(3));
        let token = world.request(hub, put("new", "v"));
        world.advance(seconds(if protocol == Paxos { 1 } else { 30 }));
        assert_eq!(world.reply(token).unwrap().is_ok(), protocol == Paxos);
    }
}

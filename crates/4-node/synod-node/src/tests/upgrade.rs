//! The cluster's format, and `synod upgrade finish`.

use std::time::Duration;

use synod_base::disk::Crash;
use synod_base::{FormatVersion, NodeId};

use super::world::World;
use crate::cluster_time::{READING, clock_frame};
use crate::frame::Frame;
use crate::request::{Request, Response, UpgradeRefusal};
use crate::{RequestToken, Start};

const NEW: FormatVersion = FormatVersion::CURRENT;
const OLD: FormatVersion = FormatVersion::V4;

fn upgraded() -> (World, NodeId, NodeId) {
    let world = World::with_format(3, 1 << 20, 256 << 10, OLD);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    (world, leader, follower)
}

impl World {
    fn upgrade_result(&mut self, token: RequestToken) -> Result<FormatVersion, UpgradeRefusal> {
        let Response::Upgrade(result) = self.wait_for(token).unwrap().1 else { panic!() };
        result
    }

    fn finish(&mut self, at: NodeId) -> Result<FormatVersion, UpgradeRefusal> {
        let token = self.request(at, Request::FinishUpgrade);
        self.upgrade_result(token)
    }

    fn stored_count(&self) -> usize {
        self.hosts.values().filter(|host| host.stored_format == Some(NEW)).count()
    }

    fn add_learner(&mut self, at: NodeId) -> NodeId {
        let add = Request::MemberAdd { peer_urls: vec!["http://new:1".into()], learner: true };
        let Response::Members { subject, .. } = self.ask(at, add).unwrap().1 else { panic!() };
        subject.unwrap().id
    }
}

#[test]
fn the_format_changes_only_on_request_and_reaches_later_members() {
    let (mut world, leader, follower) = upgraded();
    assert_eq!((world.node(leader).format(), world.stored_count()), (OLD, 0));
    assert_eq!((world.finish(follower), world.stored_count()), (Ok(NEW), 3));
    assert_eq!(world.finish(leader), Ok(NEW));
    let joiner = world.add_learner(leader);
    world.add_host(joiner, Start::Join);
    world.crash(follower, Crash::LoseUnsynced);
    world.start(follower);
    world.until("the format", |own| own.hosts.keys().all(|id| own.node(*id).format() == NEW));
}

#[test]
fn a_member_that_is_down_or_older_leaves_all_able_to_roll_back() {
    let (mut world, leader, follower) = upgraded();
    world.cut.insert(follower);
    let refusal = world.finish(leader).unwrap_err();
    assert!(matches!(refusal, UpgradeRefusal::Unreachable(all) if all[0].id == follower));

    world.cut.clear();
    world.record_frames = true;
    world.passes = Some(Box::new(move |from, _, frame| {
        from != follower || !matches!(frame, Frame::Format { .. })
    }));
    let token = world.request(leader, Request::FinishUpgrade);
    world.advance(Duration::from_millis(300));
    let number = world.sent.iter().find_map(|(.., bytes)| match Frame::decode(bytes.clone()) {
        Ok(Frame::Format { number, .. }) => Some(number),
        _ => None,
    });
    // This is how release 0.3.0 responds.
    world.deliver(follower, leader, clock_frame(READING, [number.unwrap(), 0]).encode());
    let refusal = world.upgrade_result(token).unwrap_err();
    assert!(matches!(refusal, UpgradeRefusal::Outdated(all) if all[0].id == follower));
    assert_eq!((world.node(leader).format(), world.stored_count()), (OLD, 0));
}

#[test]
fn the_format_waits_until_every_member_has_stored_it() {
    let (mut world, leader, follower) = upgraded();
    world.passes = Some(Box::new(move |_, to, frame| {
        to != follower || !matches!(frame, Frame::StoreFormat { .. })
    }));
    assert!(matches!(world.finish(leader), Err(UpgradeRefusal::NotStored(_))));
    assert_eq!((world.node(leader).format(), world.stored_count()), (OLD, 2));
    world.passes = None;
    assert_eq!(world.finish(leader), Ok(NEW));
}

#[test]
fn a_member_that_is_added_before_the_entry_keeps_the_old_format() {
    let (mut world, leader, follower) = upgraded();
    let (delay, delayed) = std::sync::mpsc::channel();
    world.passes = Some(Box::new(move |_, _, frame| {
        !matches!(frame, Frame::Propose { .. }) || delay.send(frame.encode()).is_err()
    }));
    let token = world.request(follower, Request::FinishUpgrade);
    world.advance(Duration::from_millis(500));
    world.add_learner(leader);
    world.passes = None;
    world.deliver(follower, leader, delayed.try_recv().unwrap());
    assert_eq!(world.upgrade_result(token), Err(UpgradeRefusal::MemberAdded));
    assert_eq!(world.node(leader).format(), OLD);
}

#[test]
fn format_4_is_remembered_and_passed_on_while_a_member_is_down() {
    let (mut world, leader, follower) = upgraded();
    let joiner = world.add_learner(leader);
    world.cut.insert(follower);
    world.add_host(joiner, Start::Join);
    world.until("the format", |own| own.node(joiner).format() == OLD);
    synod_storage::engine::Engine::persist(&world.hosts[&leader].engine).unwrap();
    world.crash(leader, Crash::LoseUnsynced);
    world.start(leader);
    assert_eq!(world.node(leader).format(), OLD);
}

#[test]
fn only_an_initial_member_that_has_never_taken_part_takes_the_format_of_all_others() {
    let mut world = World::new(3);
    let used = NodeId(1);
    assert_eq!(
        [2, 3].map(|id| world.node_mut(used).on_older_peer(NodeId(id)).unwrap()),
        [false; 2]
    );

    let (fresh, members) = (NodeId(7), [7, 8, 9].map(super::world::member).into());
    world.add_host(fresh, Start::Bootstrap(members, synod_base::ConsensusProtocol::Raft, NEW));
    let results = [8, 8, 2, 9].map(|id| world.node_mut(fresh).on_older_peer(NodeId(id)).unwrap());
    assert_eq!(results, [false, false, false, true]);
    world.crash(fresh, Crash::LoseUnsynced);
    world.start(fresh);
    assert!(world.node(fresh).format() < NEW);
}

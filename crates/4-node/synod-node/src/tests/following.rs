//! A cluster that follows an etcd, through crashes, snapshots and repeated requests.

use synod_base::disk::Crash;
use synod_base::{FormatVersion, LeaseId, NodeId, Revision};
use synod_state::auth::{AuthCommand, AuthRefusal, Identity};
use synod_state::kv::follow::{FollowCommand, FollowRefusal, FollowResult, Step};
use synod_state::kv::{Event, EventKind, KeyValue};

use crate::tests::world::World;
use crate::tests::{get, grant, put, seconds};
use crate::{Request, RequestToken, Response};

const BEGIN: FollowCommand = FollowCommand::Begin { source: 9, follower: 1 };
const LEASE: LeaseId = LeaseId(7);

fn send(world: &mut World, command: FollowCommand) -> FollowResult {
    world.until("a leader", |world| world.leader().is_some());
    match world.ask(world.leader().unwrap(), Request::Follow(Box::new(command))) {
        Ok((_, Response::Follow(result))) => result,
        other => panic!("{other:?}"),
    }
}

fn step(sequence: u64, puts: &[(&'static str, i64)], partial: Option<u32>) -> FollowCommand {
    let event = |&(key, revision): &(&'static str, i64)| Event {
        kind: EventKind::Put,
        kv: KeyValue {
            key: key.into(),
            create_revision: Revision(revision),
            mod_revision: Revision(revision),
            version: 1,
            value: key.into(),
            lease: LEASE,
        },
    };
    let (events, leases) = (puts.iter().map(event).collect(), [(LEASE, 5)].into());
    let step = Step { events, leases, partial, ..Step::default() };
    FollowCommand::Apply { follower: 1, sequence, step }
}

fn finish(revision: i64, users: Vec<AuthCommand>) -> FollowCommand {
    FollowCommand::Finish { revision: Revision(revision), leases: [(LEASE, 5)].into(), users }
}

#[test]
fn a_revision_that_is_split_over_crashes_ends_equal_on_all_nodes() {
    const FAR: i64 = 1 << 40;
    // With so short a log, a node that was down needs a snapshot.
    let mut world = World::with_sizes(3, 1, 256 << 10);
    send(&mut world, BEGIN).unwrap();
    let puts = [("a", 5), ("b", FAR), ("c", FAR), ("d", FAR), ("e", FAR + 1)];
    for (sequence, put) in (1..).zip(puts) {
        let (leader, command) = (world.leader().unwrap(), step(sequence, &[put], Some(0)));
        world.crash(leader, Crash::LoseUnsynced);
        assert_eq!(send(&mut world, command.clone()), send(&mut world, command));
        world.start(leader);
        world.advance(seconds(3));
    }
    let (now, token) = (world.now, RequestToken(u64::MAX));
    world.node_mut(NodeId(1)).on_request_by(now, Identity::Nobody, token, get("a", true));
    assert_eq!(world.wait_for(token), Err(AuthRefusal::Following.into()));
    assert_eq!(send(&mut world, finish(FAR + 1, vec![])), Err(FollowRefusal::OtherRevision));
    send(&mut world, step(6, &[], None)).unwrap();
    let hashes = [1, 2, 3].map(NodeId).map(|node| {
        puts.iter().for_each(|(key, _)| assert_eq!(world.read(node, key), Some((*key).into())));
        assert_eq!(world.node(node).state.kv.sizes().history_events, puts.len());
        world.ask(node, Request::HashKv { revision: Revision(0) }).unwrap().1
    });
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

#[test]
fn nothing_is_written_or_expires_until_the_finish() {
    let mut world = World::new(3);
    send(&mut world, BEGIN).unwrap();
    send(&mut world, step(1, &[("a", 5)], None)).unwrap();
    world.crash(world.leader().unwrap(), Crash::LoseUnsynced);
    world.advance(seconds(20));
    let node = world.follower();
    for request in [put("b", "1"), grant(8, 5), Request::LeaseKeepAlive { id: LEASE }] {
        assert_eq!(world.ask(node, request), Err(AuthRefusal::Following.into()));
    }
    send(&mut world, finish(5, vec![])).unwrap();
    assert_eq!(send(&mut world, step(2, &[("late", 6)], None)).unwrap().revision, Revision(5));
    assert_eq!(world.ask(node, put("b", "1")).unwrap().0.revision, Revision(6));
    world.advance(seconds(4));
    assert_eq!(world.read(node, "a"), Some("a".into()));
    world.advance(seconds(2));
    assert_eq!(world.read(node, "a"), None);
}

#[test]
fn requests_that_do_not_fit_the_copy_change_nothing() {
    let mut world = World::with_format(1, 1 << 20, 256 << 10, FormatVersion::V4);
    assert_eq!(send(&mut world, BEGIN), Err(FollowRefusal::OldFormat));
    let mut world = World::new(1);
    world.write(NodeId(1), "own", "1");
    assert_eq!(send(&mut world, BEGIN), Err(FollowRefusal::Used));

    let mut world = World::new(1);
    assert_eq!(send(&mut world, finish(1, vec![])), Err(FollowRefusal::NotFollowing));
    send(&mut world, BEGIN).unwrap();
    let before = send(&mut world, step(1, &[("a", 5)], None));
    for command in [
        step(2, &[("b", 5)], None),
        step(2, &[("b", 7), ("c", 6)], None),
        step(2, &[("b", i64::MAX)], None),
        step(2, &[("synod/tables/x", 6)], None),
        step(3, &[("b", 6)], None),
        finish(6, vec![]),
        finish(5, vec![AuthCommand::Disable]),
        FollowCommand::Begin { source: 8, follower: 2 },
    ] {
        assert!(send(&mut world, command.clone()).is_err(), "{command:?}");
        assert_eq!(send(&mut world, FollowCommand::Status), before);
    }
    send(&mut world, FollowCommand::Begin { source: 9, follower: 2 }).unwrap();
    assert_eq!(send(&mut world, step(1, &[("b", 6)], None)), Err(FollowRefusal::Replaced));
}

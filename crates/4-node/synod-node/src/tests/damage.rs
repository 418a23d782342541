//! Replicas whose state cannot be read, and the shared WAL of groups that make no progress.

use std::ops::ControlFlow;

use synod_base::disk::Crash;
use synod_base::{GroupId, NodeId, Wire};
use synod_request::groups::ConsensusProtocol::Raft;
use synod_request::groups::{Call, CallError, Outcome, PartitionKind};
use synod_request::repair::{Quarantine, RepairCall};
use synod_request::rows::{Command, Span, Summary, Txn};
use synod_storage::engine::{Engine, EngineRead, Space, WriteBatch};

use crate::tests::groups::{ALL, FIRST, write};
use crate::tests::seconds;
use crate::tests::world::World;
use crate::{Request, Response};

const BUSY: GroupId = GroupId(9);

fn put(group: GroupId, key: u64) -> Call {
    write(group, &Command::Txn(Txn::default().put(key, vec![7; 10_000])))
}

fn with_one_row() -> World {
    let mut world = World::with_sizes(3, 64 << 10, 64 << 10).with_groups(1);
    world.call(ALL[0], write(FIRST, &Command::Own(Span::default()))).unwrap();
    world.call(ALL[0], put(FIRST, 1)).unwrap();
    world.advance(seconds(1));
    world
}

/// Overwrites every value in the states of the node's replicas.
fn restart_with_garbage(world: &mut World, node: NodeId) {
    world.hosts[&node].engine.persist().unwrap();
    world.crash(node, Crash::KeepEverything);
    let (engine, mut batch) = (&world.hosts[&node].engine, WriteBatch::default());
    let scanned = engine.scan(Space::Data, &[1], Some(&[2]), &mut |key, _| {
        batch.put(Space::Data, key.to_vec(), vec![0xff]);
        ControlFlow::Continue(())
    });
    scanned.unwrap();
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    world.start(node);
}

fn create(world: &mut World, node: NodeId, group: GroupId, voters: &[NodeId]) {
    let groups = vec![(group, voters.to_vec())];
    world.call(node, Call::Create { kind: PartitionKind::ROWS, protocol: Raft, groups }).unwrap();
}

/// This makes the node truncate the logs of all its groups.
fn write_much_to_another_group(world: &mut World, node: NodeId) {
    create(world, node, BUSY, &[node]);
    world.advance(seconds(2));
    world.call(node, write(BUSY, &Command::Own(Span::default()))).unwrap();
    for _ in 0..300 {
        world.call(node, put(BUSY, 1)).unwrap();
    }
}

fn quarantined(world: &mut World, node: NodeId) -> usize {
    let Ok(Outcome::Answer(all)) = world.call(node, Call::Quarantines) else { panic!("no list") };
    Vec::<Quarantine>::from_bytes(all).unwrap().len()
}

fn rows(world: &mut World, node: NodeId) -> u64 {
    Summary::from_bytes(world.replicas(node)[0].summary.clone()).unwrap().rows
}

#[test]
fn a_repair_reads_in_a_task_whose_result_does_not_count_once_the_replica_is_gone() {
    let (mut world, node) = (with_one_row(), ALL[0]);
    let call = RepairCall::Read { file: 1, position: 0, length: 1 };
    let call = Call::Repair { group: FIRST, call };
    assert_eq!(world.call(node, call.clone()), Err(CallError::UnreadableFile));
    world.hosts.get_mut(&node).unwrap().tasks_stuck = true;
    let read = world.request(node, Request::Groups { node, call });
    world.call(node, Call::Remove(vec![(FIRST, None)])).unwrap();
    assert_eq!(world.reply(read), None);
    world.hosts.get_mut(&node).unwrap().tasks_stuck = false;
    world.settle();
    assert!(matches!(world.reply(read), Some(Ok((_, Response::Groups(Err(CallError::Unknown)))))));
}

#[test]
fn two_unreadable_replicas_are_repaired_from_the_third_although_it_cannot_lead() {
    let mut world = with_one_row();
    world.crash(ALL[2], Crash::KeepEverything);
    for node in [ALL[0], ALL[1]] {
        restart_with_garbage(&mut world, node);
        assert_eq!((quarantined(&mut world, node), world.replicas(node)), (1, Vec::new()));
    }
    world.start(ALL[2]);
    world.advance(seconds(15));
    for node in ALL {
        assert_eq!((quarantined(&mut world, node), rows(&mut world, node)), (0, 1));
    }
}

#[test]
fn an_unreadable_replica_is_repaired_although_one_voter_lags_and_the_other_has_no_replica() {
    let (mut world, [damaged, lagging, empty]) = (World::with_sizes(3, 64 << 10, 64 << 10), ALL);
    world.advance(seconds(3));
    world.crash(empty, Crash::KeepEverything);
    create(&mut world, lagging, FIRST, &ALL);
    create(&mut world, damaged, FIRST, &ALL);
    world.advance(seconds(3));
    world.call(damaged, write(FIRST, &Command::Own(Span::default()))).unwrap();
    world.call(damaged, put(FIRST, 1)).unwrap();
    // It keeps the last entry, but not that it is committed.
    world.crash(lagging, Crash::LoseUnsynced);
    write_much_to_another_group(&mut world, damaged);
    world.call(damaged, Call::Remove(vec![(BUSY, None)])).unwrap();
    restart_with_garbage(&mut world, damaged);

    world.start(lagging);
    world.start(empty);
    world.advance(seconds(20));
    for node in ALL {
        assert_eq!(quarantined(&mut world, node), 0);
        assert_eq!(rows(&mut world, node), 1);
    }
}

#[test]
fn a_group_without_a_quorum_or_a_readable_state_keeps_its_entries_but_not_the_wal() {
    for is_unreadable in [false, true] {
        let (mut world, node) = (with_one_row(), ALL[0]);
        for other in [ALL[1], ALL[2]] {
            world.hosts[&other].engine.persist().unwrap();
            world.crash(other, Crash::KeepEverything);
        }
        world.request(node, Request::Groups { node, call: put(FIRST, 2) });
        world.advance(seconds(1));
        if is_unreadable {
            restart_with_garbage(&mut world, node);
        }
        write_much_to_another_group(&mut world, node);
        assert!(world.log_bytes(node) < 1 << 20, "{} bytes", world.log_bytes(node));

        world.crash(node, Crash::LoseUnsynced);
        ALL[..2].iter().for_each(|node| world.start(*node));
        world.advance(seconds(20));
        assert_eq!(rows(&mut world, ALL[1]), 2);
    }
}

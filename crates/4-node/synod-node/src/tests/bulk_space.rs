//! Nodes without room for bulk data, and nodes that are behind.

use synod_base::disk::Crash;
use synod_base::secret_tables::SECRET_TABLES;
use synod_base::{GroupId, MemoryBudget, NodeId, Revision, Wire};
use synod_request::groups::{Call, CallError, KIND_PREFIX, LEDGER_KEY, LeaderCall, PartitionKind};
use synod_request::rows::{Command, Expect, Span, Summary, Txn};
use synod_state::kv;

use crate::tests::groups::{ALL, FIRST};
use crate::tests::seconds;
use crate::tests::world::World;
use crate::{BulkRoom, ControlRoom, Request, Response};

fn with_table() -> World {
    let mut world = World::new(3).with_groups(1);
    write(&mut world, Command::Own(Span::default())).unwrap();
    put_row(&mut world).unwrap();
    world
}

fn write(world: &mut World, command: Command) -> Result<(), CallError> {
    let call = LeaderCall::Write(command.to_bytes());
    world.call(ALL[0], Call::Leader { group: FIRST, call }).map(drop)
}

fn put_row(world: &mut World) -> Result<(), CallError> {
    write(world, Command::Txn(Txn::default().put(1, vec![7; 10_000])))
}

fn set_room(world: &mut World, nodes: &[NodeId], room: BulkRoom) {
    for node in nodes {
        world.node_mut(*node).on_bulk_room(room);
    }
    world.advance(seconds(2));
}

fn set_secret_group(world: &mut World, table: &str, group: GroupId) {
    let record = [&[1][..], &(group, PartitionKind::ROWS).to_bytes()].concat();
    let change = kv::Change::new()
        .if_unchanged(LEDGER_KEY, Revision(0))
        .put(format!("{KIND_PREFIX}{table}"), record);
    world.ask(ALL[0], Request::Write(kv::Command::Txn(change.into_txn()))).unwrap();
    world.node_mut(ALL[0]).on_control_room(ControlRoom::default());
}

#[test]
fn without_room_credentials_grow_within_an_allowance_and_are_replaced_without_limit() {
    for table in SECRET_TABLES {
        let mut world = with_table();
        let value = bytes::Bytes::from(vec![7; 15_000]);
        let swap = |key, old| Command::Txn(Txn::default().when(key, old).put(key, value.clone()));
        let (insert, renew) =
            (|key: u64| swap(key, Expect::Absent), swap(2, Expect::Value(value.clone())));
        write(&mut world, insert(2)).unwrap();
        set_room(&mut world, &ALL, BulkRoom::NONE);
        set_secret_group(&mut world, table, GroupId(FIRST.0 + 1));
        assert_eq!(write(&mut world, renew.clone()), Err(CallError::DiskFull), "a user's table");
        set_secret_group(&mut world, table, FIRST);
        let refusal = (3..400).find_map(|key| Some((key, write(&mut world, insert(key)).err()?)));
        assert!(matches!(refusal, Some((200.., CallError::DiskFull))), "{refusal:?}");
        write(&mut world, renew).unwrap();
    }
}

#[test]
fn without_room_on_the_leader_or_a_majority_only_new_rows_are_refused() {
    for full in [&ALL[..1], &ALL[1..], &ALL[..]] {
        let mut world = with_table();
        set_room(&mut world, full, BulkRoom::NONE);
        assert_eq!(put_row(&mut world), Err(CallError::DiskFull));
        ALL.iter().for_each(|node| world.write(*node, "k", "v"));
        write(&mut world, Command::Txn(Txn::default().delete(1))).unwrap();
        set_room(&mut world, full, BulkRoom::UNLIMITED);
        put_row(&mut world).unwrap();
    }
}

#[test]
fn a_follower_without_room_stores_keys_but_no_rows_and_catches_up_later() {
    let mut world = with_table();
    set_room(&mut world, &ALL[2..], BulkRoom::NONE);
    let before = world.replicas(ALL[2])[0].applied;
    (0..20).for_each(|_| put_row(&mut world).unwrap());
    world.write(ALL[2], "k", "v");
    world.advance(seconds(5));
    assert_eq!(world.replicas(ALL[2])[0].applied, before);
    set_room(&mut world, &ALL[2..], BulkRoom::UNLIMITED);
    assert_eq!(world.replicas(ALL[2])[0].applied, world.replicas(ALL[0])[0].applied);
}

#[test]
fn writes_that_may_use_up_the_room_wait_for_the_next_measurement() {
    let mut world = with_table();
    let room = BulkRoom { write_bytes: 100_000, replication_bytes: 200_000, files: 1 };
    set_room(&mut world, &ALL[..1], room);
    (0..3).for_each(|_| put_row(&mut world).unwrap());
    assert_eq!(put_row(&mut world), Err(CallError::Overloaded));
    set_room(&mut world, &ALL[..1], room);
    put_row(&mut world).unwrap();
}

#[test]
fn a_follower_is_behind_only_while_a_leader_is_ahead_of_it() {
    for loses_quorum in [false, true] {
        let mut world = World::new(3);
        let (leader, follower) = (world.leader().unwrap(), world.follower());
        world.hosts.get_mut(&follower).unwrap().log_stuck = true;
        world.write(leader, "k", "v");
        world.advance(seconds(4));
        assert_eq!(ALL.map(|id| world.node(id).is_behind()), ALL.map(|id| id == follower));
        assert!(!world.node(follower).has_leader());
        if loses_quorum {
            let others = ALL.into_iter().filter(|id| *id != follower);
            others.for_each(|id| world.crash(id, Crash::LoseUnsynced));
        } else {
            world.hosts.get_mut(&follower).unwrap().log_stuck = false;
        }
        world.advance(seconds(8));
        assert!(!world.node(follower).is_behind());
    }
}

#[test]
fn large_forwarded_writes_wait_for_their_window_and_all_succeed() {
    let mut world = with_table();
    world.advance(seconds(1));
    world.node_mut(ALL[1]).set_memory(MemoryBudget::new(3_000_000));
    world.record_frames = true;
    let tokens = [(); 8].map(|()| {
        let write = Command::Txn(Txn::default().put(1, vec![7; 100_000]));
        let call = Call::Leader { group: FIRST, call: LeaderCall::Write(write.to_bytes()) };
        world.request(ALL[1], Request::Groups { node: ALL[0], call })
    });
    let small = LeaderCall::Write(Command::Txn(Txn::default().delete(1)).to_bytes());
    let call = Call::Leader { group: FIRST, call: small };
    let last = world.request(ALL[1], Request::Groups { node: ALL[0], call });
    for token in tokens.into_iter().chain([last]) {
        assert!(matches!(world.wait_for(token), Ok((_, Response::Groups(Ok(_))))));
    }
    let forwarded = world.sent.iter().filter(|sent| sent.0 == ALL[1]);
    assert_eq!(forwarded.map(|sent| sent.2.len() / 100_000).max(), Some(2));
    world.advance(seconds(1));
    let summary = Summary::from_bytes(world.replicas(ALL[0])[0].summary.clone()).unwrap();
    assert_eq!(summary.rows, 0, "the delete overtook a put");
}

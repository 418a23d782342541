//! Synod's own records on a full store: what passes, for whom, and how much.

use synod_base::disk::Crash;
use synod_base::{LeaseId, NodeId, Revision};
use synod_request::CONTROL_LEASE;
use synod_request::groups::{LEDGER_KEY, PROTOCOLS_KEY, REPLACED_KEY, REUSED_KEY};
use synod_state::auth::Identity;
use synod_state::kv::{Change, Command, PutRequest, TxnOp};

use crate::tests::world::World;
use crate::tests::{grant, put, put_with, seconds};
use crate::{ControlRoom, Request, RequestError, RequestToken};

const INSTANCE: &str = "synod/services/web/1";
const ROOM: ControlRoom = ControlRoom { allowance_bytes: 16_000, is_exhausted: false };

fn admits(world: &mut World, at: NodeId, who: Identity, request: Request) -> bool {
    let (now, token) = (world.now, RequestToken(u64::MAX));
    world.forget_replies();
    world.node_mut(at).on_request_by(now, who, token, request);
    world.wait_for(token).inspect_err(|error| assert_eq!(*error, RequestError::DiskFull)).is_ok()
}

fn swap(key: &'static str, revision: i64) -> Request {
    let change = Change::new().if_unchanged(key, Revision(revision)).put(key, "v");
    Request::Write(Command::Txn(change.into_txn()))
}

#[track_caller]
fn assert_only_control_writes_pass(world: &mut World, at: NodeId) {
    let mixed = Change::new().put(INSTANCE, "v").put("user", "v").into_txn();
    let touch = |key: &'static str| {
        let mut txn = Change::new().into_txn();
        let put = PutRequest { key: key.into(), ignore_value: true, ..PutRequest::default() };
        txn.failure.push(TxnOp::Put(put));
        Request::Write(Command::Txn(txn))
    };
    let unpack = |puts: &[&str]| {
        let change = Change::new().delete("synod/tasks/q/ready/5/1/a+3");
        let change =
            puts.iter().fold(change, |all, key| all.put(format!("synod/tasks/{key}"), "v"));
        Request::Write(Command::Txn(change.into_txn()))
    };
    for (request, for_node, for_client) in [
        (unpack(&["q/ready/b", "q/ready/c"]), true, true),
        (unpack(&["q/ready/a", "q/ready/b", "q/ready/c"]), false, false),
        (unpack(&["q/ready/b", "other/ready/c"]), false, false),
        (unpack(&["q/run/b"]), false, false),
        (put("user", "v"), false, false),
        (put("synod/tasks/q/1", "v"), false, false),
        (Request::Write(Command::Txn(mixed)), false, false),
        (grant(0, 5), false, false),
        (grant(CONTROL_LEASE.0, 600), false, false),
        (put("synod/backup/last", "1"), true, false),
        (put("synod/routers/x", "v"), true, false),
        (put("synod/acme/certificates/a", "v"), true, true),
        (touch("synod/acme/certificates/a"), true, false),
        (touch("synod/acme/lock/1"), true, true),
        (swap(INSTANCE, 0), true, false),
        (swap(INSTANCE, 2), true, true),
        (swap("synod/gateway/live/shares/1", 0), true, true),
        (grant(CONTROL_LEASE.0, 5), true, true),
    ] {
        let admitted =
            [Identity::Node, Identity::Nobody].map(|who| admits(world, at, who, request.clone()));
        assert_eq!(admitted, [for_node, for_client], "{request:?}");
    }
}

#[test]
fn only_control_writes_pass_the_quota() {
    let (mut world, node) = (World::new(1), NodeId(1));
    world.crash(node, Crash::KeepEverything);
    world.rules.quota_bytes = Some(1_000);
    world.start(node);
    world.write(node, "large", vec![0; 2_000]);
    assert_only_control_writes_pass(&mut world, node);
}

#[test]
fn only_control_writes_reach_a_full_leader_until_its_reserve_is_needed() {
    let mut world = World::new(3);
    let nodes @ [leader, _] = [world.leader().unwrap(), world.follower()];
    world.node_mut(leader).on_disk_full(true);
    world.advance(seconds(1) / 2);
    for at in nodes {
        world.node_mut(at).on_control_room(ROOM);
        assert_only_control_writes_pass(&mut world, at);
    }
    world.node_mut(leader).on_control_room(ControlRoom { is_exhausted: true, ..ROOM });
    for at in nodes {
        assert!(!admits(&mut world, at, Identity::Node, put(INSTANCE, "v")));
    }
}

#[test]
fn a_leader_without_any_allowance_admits_the_removal_of_a_table() {
    let (mut world, node) = (World::new(1), NodeId(1));
    world.write(node, "user", vec![0; 1]);
    world.node_mut(node).on_disk_full(true);
    world.node_mut(node).on_control_room(ControlRoom { is_exhausted: true, ..ROOM });
    for (key, is_admitted) in [
        (PROTOCOLS_KEY, true),
        (REUSED_KEY, true),
        (REPLACED_KEY, true),
        ("synod/tables/new", false),
    ] {
        // The condition fails, so the catalog never holds these values.
        let change = Change::new().if_unchanged(LEDGER_KEY, Revision(1_000)).put(LEDGER_KEY, "v");
        let change = change.delete("synod/tables/old").put(key, "v");
        let request = Request::Write(Command::Txn(change.into_txn()));
        assert_eq!(admits(&mut world, node, Identity::Node, request), is_admitted, "{key}");
    }
}

#[test]
fn the_allowances_are_separate_and_a_compaction_refills_them() {
    let (mut world, node) = (World::new(1), NodeId(1));
    world.ask(node, grant(7, 600)).unwrap();
    world.node_mut(node).on_disk_full(true);
    world.node_mut(node).on_control_room(ROOM);
    let count = |world: &mut World, who: Identity| {
        let status = || put_with("synod/routers/x", vec![0; 985], LeaseId(7));
        (0..30).filter(|_| admits(world, node, who.clone(), status())).count()
    };
    assert_eq!([count(&mut world, Identity::Nobody), count(&mut world, Identity::Node)], [2, 16]);
    assert!(admits(&mut world, node, Identity::Node, put("synod/backup/last", "1")));
    let revision = world.node(node).kv().revision();
    world.ask(node, Request::Write(Command::Compact { revision })).unwrap();
    world.advance(seconds(1));
    assert_eq!(count(&mut world, Identity::Node), 16);
}

#[test]
fn a_restart_does_not_let_clients_go_further_over_the_quota() {
    let (mut world, node) = (World::new(1), NodeId(1));
    world.ask(node, grant(7, 600)).unwrap();
    world.write(node, "large", vec![0; 2_000]);
    world.rules.quota_bytes = Some(1_000);
    let status = put_with("synod/routers/x", vec![0; 60_000], LeaseId(7));
    for _ in 0..2 {
        world.crash(node, Crash::KeepEverything);
        world.start(node);
        world.advance(seconds(1));
        assert!((0..200).any(|_| !admits(&mut world, node, Identity::Nobody, status.clone())));
    }
    assert_eq!(world.node(node).kv().stored_bytes() >> 20, 8);
    assert!(admits(&mut world, node, Identity::Nobody, swap(INSTANCE, 2)));
    assert!(admits(&mut world, node, Identity::Node, status));
}

//! Names, permissions and addresses that would not fit into a storage engine key or into a frame.

use bytes::Bytes;
use synod_base::disk::Crash;
use synod_base::{NodeId, ProposalId, Wire};
use synod_state::auth::{
    Access, AuthAnswer, AuthCommand, AuthQuestion, Identity, MAX_NAME_BYTES, MAX_RECORD_BYTES,
    Permission,
};
use synod_state::kv::KeyRange;

use crate::frame::Frame;
use crate::item::Item;
use crate::tests::seconds;
use crate::tests::world::World;
use crate::{Request, RequestError, Response};

/// The commands that add a role and a user with names of this length.
fn additions(name_bytes: usize) -> [AuthCommand; 2] {
    let name = "n".repeat(name_bytes);
    [AuthCommand::RoleAdd { role: name.clone() }, AuthCommand::UserAdd { name, password: None }]
}

/// The lengths of the names of all roles and of all users.
fn name_lengths(world: &mut World, node: NodeId) -> [Vec<usize>; 2] {
    [AuthQuestion::Roles, AuthQuestion::Users].map(|question| {
        match world.ask(node, Request::AskAuth(question)) {
            Ok((_, Response::Auth(AuthAnswer::Names(names)))) => {
                names.iter().map(String::len).collect()
            }
            other => panic!("{other:?}"),
        }
    })
}

fn change(world: &mut World, command: AuthCommand) -> Result<(), RequestError> {
    world.ask(world.leader().unwrap(), Request::ChangeAuth(command)).map(drop)
}

/// A peer URL of this length.
fn peer_urls(number: usize, bytes: usize) -> Vec<String> {
    let address = format!("http://10.0.1.1:{number}/");
    vec![address.clone() + &"p".repeat(bytes - address.len())]
}

#[test]
fn a_name_over_the_limit_is_rejected_without_a_log_entry() {
    let mut world = World::new(3);
    for node in [world.leader().unwrap(), world.follower()] {
        let before = world.applied(node);
        for command in [MAX_NAME_BYTES + 1, 70_000].into_iter().flat_map(additions) {
            assert_eq!(world.ask(node, Request::ChangeAuth(command)), Err(RequestError::TooLarge));
        }
        assert_eq!(world.applied(node), before);
    }
    for command in additions(MAX_NAME_BYTES) {
        change(&mut world, command).unwrap();
    }
}

#[test]
fn every_replica_skips_the_logged_names_that_crashed_older_releases_and_keeps_the_others() {
    let mut world = World::new(3);
    let leader = world.leader().unwrap();
    // As a leader of an older release does, which checks nothing.
    for command in [65_524, 65_525, 70_000].into_iter().flat_map(additions) {
        let item = Item::Auth(Identity::Nobody, command).to_bytes();
        world.node_mut(leader).consensus.proposals.push_own(item);
    }
    world.write(leader, "k", "v");
    let nodes = [1, 2, 3].map(NodeId);
    for node in nodes {
        world.crash(node, Crash::LoseUnsynced);
        world.start(node);
    }
    world.until("a leader", |world| world.leader().is_some());
    world.advance(seconds(3));
    for node in nodes {
        assert_eq!(world.read(node, "k"), Some("v".into()));
        assert_eq!(name_lengths(&mut world, node), [[65_524], [65_524]]);
    }
    change(&mut world, AuthCommand::RoleDelete { role: "n".repeat(65_524) }).unwrap();
    change(&mut world, AuthCommand::UserDelete { name: "n".repeat(65_524) }).unwrap();
}

#[test]
fn a_leader_does_not_propose_what_an_older_follower_forwards_over_the_limits() {
    let mut world = World::new(3);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let mut items = Vec::from(additions(70_000).map(|add| Item::Auth(Identity::Nobody, add)));
    items.push(Item::PeerUrls { member: follower, peer_urls: peer_urls(1, 5_000) });
    let items = items.iter().zip(1_000..).map(|(item, counter)| {
        (ProposalId { node: follower, start_number: 1, counter }, item.to_bytes())
    });
    let frame = Frame::Propose { term: world.node(leader).status().term, items: items.collect() };
    let before = world.applied(leader);
    world.deliver(follower, leader, frame.encode());
    world.advance(seconds(1));
    assert_eq!(world.applied(leader), before);
}

#[test]
fn a_role_stops_growing_while_a_snapshot_can_still_carry_it() {
    let mut world = World::new(3);
    let behind = world.follower();
    world.crash(behind, Crash::LoseUnsynced);
    change(&mut world, AuthCommand::RoleAdd { role: "r".into() }).unwrap();
    let range =
        |number: u8| KeyRange { key: vec![number; 1 << 20].into(), range_end: Bytes::new() };
    let grant = |number, access| {
        let permission = Permission { access, range: range(number) };
        AuthCommand::RoleGrantPermission { role: "r".into(), permission }
    };
    let results = Vec::from_iter((1..=17).map(|n| change(&mut world, grant(n, Access::Read))));
    let granted = (MAX_RECORD_BYTES >> 20) - 1;
    assert!(results[..granted].iter().all(Result::is_ok));
    assert!(results[granted..].iter().all(|result| *result == Err(RequestError::TooLarge)));

    change(&mut world, grant(1, Access::Write)).unwrap();
    change(&mut world, AuthCommand::RoleRevokePermission { role: "r".into(), range: range(1) })
        .unwrap();
    change(&mut world, grant(17, Access::Read)).unwrap();
    let leader = world.leader().unwrap();
    world.advance(seconds(3));
    world.start(behind);
    world.until("the follower", |world| world.applied(behind) == world.applied(leader));
}

#[test]
fn concurrent_grants_cannot_make_a_role_too_large_for_a_snapshot() {
    let mut world = World::new(3);
    let (leader, cut) = (world.leader().unwrap(), world.follower());
    change(&mut world, AuthCommand::RoleAdd { role: "r".into() }).unwrap();
    // Nothing is applied until all have passed the check before the proposal.
    world.cut.extend((1..=3).map(NodeId).filter(|node| *node != leader));
    let tokens = Vec::from_iter((1..=17).map(|number: u8| {
        let permission =
            Permission { access: Access::Read, range: KeyRange::one(vec![number; 1 << 20]) };
        let grant = AuthCommand::RoleGrantPermission { role: "r".into(), permission };
        world.request(leader, Request::ChangeAuth(grant))
    }));
    world.cut.retain(|node| *node == cut);
    let granted = tokens.into_iter().filter(|token| world.wait_for(*token).is_ok()).count();
    assert_eq!(granted, 11);
}

#[test]
fn a_user_gets_no_more_roles_than_a_snapshot_can_carry() {
    let mut world = World::new(1);
    change(&mut world, AuthCommand::UserAdd { name: "u".into(), password: None }).unwrap();
    let results = Vec::from_iter((0..MAX_RECORD_BYTES / MAX_NAME_BYTES).map(|number| {
        let role = format!("{number:03}") + &"r".repeat(MAX_NAME_BYTES - 3);
        change(&mut world, AuthCommand::RoleAdd { role: role.clone() }).unwrap();
        change(&mut world, AuthCommand::UserGrantRole { name: "u".into(), role })
    }));
    let (last, earlier) = results.split_last().unwrap();
    assert!(earlier.iter().all(Result::is_ok));
    assert_eq!(*last, Err(RequestError::TooLarge));
}

#[test]
fn peer_urls_that_do_not_fit_into_a_handshake_are_rejected() {
    let mut world = World::new(1);
    let node = NodeId(1);
    let add =
        |number, bytes| Request::MemberAdd { peer_urls: peer_urls(number, bytes), learner: true };
    let update = |bytes| Request::MemberUpdate { id: node, peer_urls: peer_urls(1, bytes) };
    for request in [add(2, 5_000), update(5_000)] {
        assert_eq!(world.ask(node, request), Err(RequestError::MemberUrlInvalid));
    }
    // A member that joins gets all URLs in one answer of at most 256 KiB.
    let refusal = (2..128).find_map(|number| world.ask(node, add(number, 2_000)).err());
    assert_eq!(refusal, Some(RequestError::TooLarge));
    assert_eq!(world.ask(node, update(3_000)), Err(RequestError::TooLarge));
    world.ask(node, update(20)).unwrap();
}

//! What placement promises, over seeded clusters.

use std::collections::BTreeSet;

use super::*;

fn host(number: u64, zone: &str, weight: u32) -> Host {
    Host { id: NodeId(number), name: format!("n{number}"), zone: zone.into(), weight }
}

fn claims(first: u32, count: u32) -> Vec<Claim> {
    let claim = |group| Claim { group: GroupId(group), replicas: 3, nodes: Vec::new() };
    (first..first + count).map(claim).collect()
}

fn load(claims: &[Claim], host: &Host) -> usize {
    claims.iter().filter(|claim| claim.nodes.contains(&host.id)).count()
}

/// Runs placement and returns the node of each newly assigned replica.
fn arrivals(hosts: &[Host], claims: &mut [Claim]) -> Vec<NodeId> {
    let before = claims.to_vec();
    place(hosts, claims);
    let mut again = claims.to_vec();
    place(hosts, &mut again);
    assert_eq!(again, claims, "a second call changes nothing");
    let mut arrivals = Vec::new();
    for (before, after) in before.iter().zip(claims) {
        assert_eq!(BTreeSet::from_iter(&after.nodes).len(), hosts.len().min(3));
        arrivals.extend(after.nodes.iter().filter(|node| !before.nodes.contains(node)));
    }
    arrivals
}

#[test]
fn a_node_that_joins_gets_its_share_and_nothing_else_moves() {
    let mut rng = fastrand::Rng::with_seed(synod_features::seed(1));
    for _ in 0..30 {
        let (mut hosts, mut claims) = (Vec::new(), claims(rng.u32(2..9999), rng.u32(40..200)));
        for count in 1..=10 {
            hosts.push(host(count, "", 1));
            let arrivals = arrivals(&hosts, &mut claims);
            let share = (claims.len() * hosts.len().min(3)) as f64 / count as f64;
            assert!(arrivals.iter().all(|node| node.0 == count));
            assert!((share.floor()..=share * (1.0 + EPSILON)).contains(&(arrivals.len() as f64)));
            for host in &hosts {
                assert!(load(&claims, host) <= bound(share));
                let leads = claims.iter().filter(|claim| claim.nodes[0] == host.id).count();
                assert!(leads.abs_diff(claims.len() / hosts.len()) <= 3, "{leads}");
            }
        }
    }
}

#[test]
fn when_a_node_goes_hardly_more_moves_than_it_had() {
    let (mut hosts, mut claims) = (Vec::from_iter((1..=9).map(|n| host(n, "", 1))), claims(2, 256));
    place(&hosts, &mut claims);
    while hosts.len() > 3 {
        let had = load(&claims, &hosts.remove(1));
        assert!((had..=had + had / 10).contains(&arrivals(&hosts, &mut claims).len()));
    }
}

#[test]
fn loads_follow_weights() {
    let hosts = Vec::from_iter((1..=6).map(|n| host(n, "", if n <= 2 { 2 } else { 1 })));
    let mut claims = claims(2, 160);
    arrivals(&hosts, &mut claims);
    let loads: Vec<usize> = hosts.iter().map(|host| load(&claims, host)).collect();
    assert_eq!(loads, [120, 120, 60, 60, 60, 60]);
}

#[test]
fn replicas_lie_in_as_many_zones_as_there_are_whatever_was_before() {
    let mut rng = fastrand::Rng::with_seed(synod_features::seed(2));
    let mut claims = claims(2, 50);
    for _ in 0..200 {
        let count = rng.u64(1..10);
        let any = |number| host(number, ["a", "b", "c", "d"][rng.usize(..4)], rng.u32(1..5));
        let hosts = Vec::from_iter((1..=count).map(any));
        arrivals(&hosts, &mut claims);
        let zones = BTreeSet::from_iter(hosts.iter().map(|host| &host.zone)).len();
        for claim in &claims {
            let own = claim.nodes.iter().map(|node| &hosts[node.0 as usize - 1].zone);
            assert_eq!(BTreeSet::from_iter(own).len(), zones.min(3));
        }
    }
}

#[test]
fn fewer_replicas_stay_balanced_and_in_different_zones() {
    let hosts = Vec::from_iter((0..6).map(|n| host(n + 1, ["a", "b", "c"][n as usize % 3], 1)));
    let mut claims = claims(2, 60);
    for replicas in [5, 3, 1, 3, 2] {
        let before = claims.clone();
        claims.iter_mut().for_each(|claim| claim.replicas = replicas);
        place(&hosts, &mut claims);
        for claim in &claims {
            let zones = BTreeSet::from_iter(claim.nodes.iter().map(|node| node.0 % 3));
            assert_eq!((claim.nodes.len(), zones.len()), (replicas, replicas.min(3)));
        }
        assert!(hosts.iter().all(|host| load(&claims, host) <= bound(10.0 * replicas as f64)));
        if before[0].nodes.len() > replicas {
            let stays = |(new, old): &(&Claim, _)| {
                let Claim { nodes, .. } = old;
                new.nodes.iter().all(|node| nodes.contains(node))
            };
            let in_place = claims.iter().zip(before).filter(stays).count();
            assert!(in_place >= 50, "only {in_place} partitions shrink without a copy");
        }
    }
}

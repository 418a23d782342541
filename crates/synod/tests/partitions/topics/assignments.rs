//! Replication factors, racks, manual assignments, reassignments and elections.

use synod_testkit::synod;
use synod_topics::kafka::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    OngoingReassignment, ReassignablePartition,
};

use super::replicas::{assert_has, broker_ids, wait_for_partition, write};
use super::*;

const INVALID: ErrorCode = ErrorCode::INVALID_REPLICA_ASSIGNMENT;

/// Repeats a request on the first node until its error is not retriable.
fn settled<R: Request>(
    brokers: &Brokers,
    request: &R,
    code_of: fn(&R::Response) -> ErrorCode,
) -> (ErrorCode, R::Response) {
    wait_for(R::API.name(), TIMEOUT, || {
        let response = Connection::open(&brokers.addresses[0]).try_call(request)?;
        Some((code_of(&response), response)).filter(|(code, _)| !code.is_retriable())
    })
}

fn create(brokers: &Brokers, replication_factor: i16, lists: &[(i32, &[i32])]) -> ErrorCode {
    let assignments =
        lists.iter().map(|&(index, ids)| ReplicaAssignment { index, broker_ids: ids.into() });
    let (name, assignments) = ("t".into(), assignments.collect());
    let topics =
        vec![CreatableTopic { name, replication_factor, assignments, ..Default::default() }];
    let request = CreateTopicsRequest { topics, ..Default::default() };
    match settled(brokers, &request, |response| response.topics[0].error).0 {
        ErrorCode::TOPIC_ALREADY_EXISTS => ErrorCode::NONE,
        code => code,
    }
}

fn grow(brokers: &Brokers, count: i32, ids: &[i32]) -> ErrorCode {
    let assignments = Some(vec![PartitionAssignment { broker_ids: ids.into() }]);
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count, assignments }];
    let request = CreatePartitionsRequest { topics, ..Default::default() };
    settled(brokers, &request, |response| response.topics[0].error).0
}

fn reassign(brokers: &Brokers, ids: Option<&[i32]>) -> ErrorCode {
    let topics =
        ByTopic::one("t", ReassignablePartition { index: 0, replicas: ids.map(Vec::from) });
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    settled(brokers, &request, |response| response.topics[0].partitions[0].error).0
}

fn ongoing(brokers: &Brokers) -> Option<OngoingReassignment> {
    let request = ListPartitionReassignmentsRequest::default();
    let (code, mut response) = settled(brokers, &request, |response| response.error);
    assert_eq!(code, ErrorCode::NONE);
    response.topics.pop()?.partitions.pop()
}

fn elect(brokers: &Brokers, election_type: i8) -> ErrorCode {
    let topics = Some(ByTopic::one("t", 0));
    let request = ElectLeadersRequest { election_type, topics, ..Default::default() };
    settled(brokers, &request, |response| response.topics[0].partitions[0].error).0
}

fn metadata(brokers: &Brokers) -> MetadataResponse {
    settled(brokers, &MetadataRequest::default(), |_| ErrorCode::NONE).1
}

fn run_until(brokers: &Brokers, line: &str, expected: &str) {
    wait_for(expected, TIMEOUT, || {
        let mut command = synod(&Vec::from_iter(line.split(' ')));
        let output = command.env("SYNOD_ENDPOINTS", brokers.cluster.endpoints()).output().unwrap();
        String::from_utf8_lossy(&output.stdout).find(expected)
    });
}

/// Returns the broker IDs, once all members take replicas.
fn three_hosts() -> (Brokers, [i32; 3]) {
    let brokers = Brokers::start(3, &[]);
    for (name, zone) in [("n1", "a"), ("n2", "a"), ("n3", "b")] {
        run_until(&brokers, &format!("member place {name} --zone {zone}"), "weight 1\n");
    }
    let ids = broker_ids(&brokers).try_into().unwrap();
    (brokers, ids)
}

#[test]
fn a_replication_factor_of_two_survives_the_loss_of_a_replica() {
    let (mut brokers, ids) = three_hosts();
    assert_eq!(create(&brokers, 2, &[]), ErrorCode::NONE);
    write(&brokers, 0..3, 10);
    let listed = wait_for("all brokers", TIMEOUT, || {
        Some(metadata(&brokers).brokers).filter(|all| all.len() == 3)
    });
    let rack = |id| listed.iter().find(|own| own.node_id == id).unwrap().rack.clone().unwrap();
    assert_eq!(ids.map(rack), ["a", "a", "b"]);
    run_until(
        &brokers,
        "doctor",
        "zone a would stop the coordination group and 1 partition (topic:t/0).",
    );

    // The listed replicas are in different zones, so n3 has one.
    brokers.cluster.nodes[2].kill();
    write(&brokers, 3..6, 10);
    assert_has(&brokers, 6, 10);
    for address in &brokers.addresses[..2] {
        let own = wait_for_partition(address, "t", |own| {
            own.offline_replicas == [ids[2]] && own.leader_id >= 0
        });
        assert_eq!((own.replicas.len(), own.in_sync_replicas), (2, vec![own.leader_id]));
    }
    run_until(&brokers, "member drain n3", "n3 is drained");
    run_until(&brokers, "doctor", "too small for the replication factor of 1 partition");
    assert_eq!(reassign(&brokers, Some(&ids)), INVALID);
}

#[test]
fn replicas_go_where_an_operator_assigns_them() {
    let (mut brokers, [a, b, c]) = three_hosts();
    assert_eq!(create(&brokers, 1, &[(0, &[a])]), ErrorCode::INVALID_REQUEST);
    for lists in [&[(0, &[a, a][..])][..], &[(0, &[-1])], &[(1, &[a])], &[(0, &[a]), (1, &[a, b])]]
    {
        assert_eq!(create(&brokers, -1, lists), INVALID, "{lists:?}");
    }
    assert_eq!(create(&brokers, -1, &[(1, &[b]), (0, &[a])]), ErrorCode::NONE);
    write(&brokers, 0..3, 10);
    assert_eq!([grow(&brokers, 4, &[b]), grow(&brokers, 3, &[a, b])], [INVALID; 2]);
    // A retry may find the partition added. The last assertion checks it.
    grow(&brokers, 3, &[b]);

    // A move to a node that is down waits.
    brokers.cluster.nodes[2].kill();
    assert_eq!(reassign(&brokers, Some(&[c])), ErrorCode::NONE);
    let waiting = ongoing(&brokers).unwrap();
    assert_eq!((waiting.adding_replicas, waiting.removing_replicas), (vec![c], vec![a]));
    wait_for_partition(&brokers.addresses[1], "t", |own| {
        own.replicas == [c, a] && own.in_sync_replicas == [a]
    });
    assert_eq!(elect(&brokers, 0), ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE);
    reassign(&brokers, None);
    assert_eq!(reassign(&brokers, None), ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
    wait_for_partition(&brokers.addresses[1], "t", |own| own.replicas == [a]);

    assert_eq!(reassign(&brokers, Some(&[b])), ErrorCode::NONE);
    wait_for("the move", TIMEOUT, || ongoing(&brokers).is_none().then_some(()));
    let old = &brokers.cluster.nodes[0];
    wait_for("the old replica's removal", TIMEOUT, || segment_files(old).is_empty().then_some(()));
    assert_has(&brokers, 3, 10);
    let is_unneeded = |kind| elect(&brokers, kind) == ErrorCode::ELECTION_NOT_NEEDED;
    wait_for("the leader", TIMEOUT, || (is_unneeded(0) && is_unneeded(1)).then_some(()));
    run_until(&brokers, "rebalance --dry-run", "nothing has to move");
    let partitions = metadata(&brokers).topics.remove(0).partitions;
    assert_eq!(Vec::from_iter(partitions.into_iter().map(|own| own.replicas)), [[b]; 3]);
}

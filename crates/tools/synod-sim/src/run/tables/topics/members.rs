//! Members of consumer groups, one group for each protocol. They join, commit offsets and leave.
//!
//! They finish only after their group has worked again, so a rebalance that never ends fails the run.

use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::*;

use super::EVENTS;
use super::client::{Client, only};

pub(super) const GROUPS: [&str; 3] = [CLASSIC, CONSUMER, MIXED];
pub(super) const MIXED: &str = "mixed";
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";

pub(super) async fn classic_member(mut client: Client) {
    let mut id = String::new();
    loop {
        let code = ErrorCode::of(&run_generation(&mut client, &mut id).await);
        client.expect("a classic member", code, &REJOIN);
        // The others vanish without a word.
        if code == ErrorCode::NONE && (client.is_closed() || client.rng.bool()) {
            let members = vec![LeavingMember { member_id: id.clone(), ..Default::default() }];
            let leave =
                LeaveGroupRequest { group_id: CLASSIC.into(), members, ..Default::default() };
            drop(client.call(&leave, |response| response.error).await);
        }
        match code {
            ErrorCode::NONE if client.is_closed() => return,
            ErrorCode::NONE | ErrorCode::UNKNOWN_MEMBER_ID => id.clear(),
            _ => {}
        }
        client.pause(200).await;
    }
}

/// Returns `Ok` when the member wants to stop.
async fn run_generation(client: &mut Client, id: &mut String) -> Result<(), ErrorCode> {
    let join = JoinGroupRequest {
        group_id: CLASSIC.into(),
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 1_000,
        member_id: id.clone(),
        protocol_type: "simulated".into(),
        protocols: vec![GroupProtocol { name: "random".into(), ..Default::default() }],
        ..Default::default()
    };
    let joined = client.call(&join, |response| match response.error {
        ErrorCode::MEMBER_ID_REQUIRED => ErrorCode::NONE,
        code => code,
    });
    let JoinGroupResponse { error, generation, member_id, mut members, .. } = joined.await?;
    id.clone_from(&member_id);
    error.into_result()?;
    // Only the leader gets the members. Two assignments for one generation would probably differ.
    client.rng.shuffle(&mut members);
    let count = client.checker.open().topics.event_partitions() as u8;
    let assignments = Vec::from_iter((0..).zip(&members).map(|(first, member)| MemberAssignment {
        member_id: member.member_id.clone(),
        assignment: (first..count).step_by(members.len()).collect(),
    }));
    let group_id = join.group_id;
    let sync =
        SyncGroupRequest { group_id, generation, member_id, assignments, ..Default::default() };
    let assignment = client.call(&sync, |response| response.error).await?.assignment;
    let owned = Vec::from_iter(assignment.into_iter().map(i32::from));
    client.checker.open().on_assigned(Some(generation), id, &owned);
    client.count("classic_assignments");
    let SyncGroupRequest { group_id, member_id, .. } = sync;
    let heartbeat = HeartbeatRequest { group_id, generation, member_id, instance_id: None };
    while !client.is_closed() && !client.one_in(20) {
        let most_millis = if client.one_in(15) { 3_000 } else { 400 };
        client.pause(most_millis).await;
        commit(client, CLASSIC, id, generation, &owned).await;
        client.retry(&heartbeat, |response| response.error).await?;
    }
    Ok(())
}

/// A member that uses KIP-848. Its timeouts exceed the time of faults, so it is never expelled.
pub(super) async fn consumer_member(mut client: Client) {
    let is_done = |client: &Client| {
        client.is_closed() && client.checker.open().topics.groups.was_fully_assigned
    };
    while !is_done(&client) {
        let id = format!("member-{}", client.checker.open().number());
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: CONSUMER.into(),
            member_id: id.clone(),
            rebalance_timeout_ms: 300_000,
            topic_names: Some(vec![EVENTS.into()]),
            assignor: client.rng.bool().then(|| "range".into()),
            owned: Some(Vec::new()),
            ..Default::default()
        };
        let mut owned = Vec::new();
        while !is_done(&client) && !client.one_in(15) {
            let result = client.retry(&request, |response| response.error).await;
            if ErrorCode::of(&result) == ErrorCode::FENCED_MEMBER_EPOCH {
                client.checker.open().on_assigned(None, &id, &[]);
                if was_advanced_without(&mut client, &id, request.member_epoch, &owned).await {
                    break;
                }
            }
            client.expect("ConsumerGroupHeartbeat", ErrorCode::of(&result), &[]);
            let Ok(response) = result else { break };
            request.member_epoch = response.member_epoch;
            // It keeps working on revoked partitions for a while.
            client.pause(400).await;
            commit(&mut client, CONSUMER, &id, request.member_epoch, &owned).await;
            if let Some(Assignment { topics }) = response.assignment {
                let new = Vec::from_iter(topics.iter().flat_map(|own| own.partitions.clone()));
                owned
                    .iter()
                    .filter(|old| !new.contains(old))
                    .for_each(|_| client.count("revocations"));
                (owned, request.owned) = (new, Some(topics));
            }
            client.checker.open().on_assigned(None, &id, &owned);
        }
        client.checker.open().on_assigned(None, &id, &[]);
        request.member_epoch = -1;
        drop(client.retry(&request, |response| response.error).await);
        client.pause(1_000).await;
    }
}

/// Heartbeats have no sequence numbers. One that timed out can arrive after its successors, and report a
/// partition as given up. The member then has a later epoch without that partition, and must be fenced.
async fn was_advanced_without(client: &mut Client, id: &str, epoch: i32, owned: &[i32]) -> bool {
    with_later_epoch(client, CONSUMER, id, epoch).await.is_some_and(|member| {
        let topics = &member.assignment.topics;
        !owned.iter().all(|index| topics.iter().any(|topic| topic.partitions.contains(index)))
    })
}

/// Describes the member if the coordinator has advanced it beyond `epoch`.
async fn with_later_epoch(
    client: &mut Client,
    group: &str,
    id: &str,
    epoch: i32,
) -> Option<DescribedConsumer> {
    let describe =
        ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let response = client.retry(&describe, |response| response.groups[0].error).await.ok()?;
    let mut members = response.groups.into_iter().flat_map(|group| group.members);
    members.find(|member| member.member_id == id && member.member_epoch > epoch)
}

/// Checks the offset of one owned partition, and commits a new one.
pub(super) async fn commit(
    client: &mut Client,
    group: &'static str,
    id: &str,
    generation: i32,
    owned: &[i32],
) {
    let Some(&index) = client.rng.choice(owned) else { return };
    check_offset(client, group, index).await;
    let last_generation = client.checker.open().topics.groups.last_generation();
    let is_outdated = group == CLASSIC && Some(generation) < last_generation;
    let offset = client.checker.open().begin_commit((group, index));
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation,
        member_id: id.into(),
        topics: ByTopic::one(EVENTS, OffsetCommitPartition { index, offset, ..Default::default() }),
        ..Default::default()
    };
    let code = ErrorCode::of(&client.call(&request, |response| only(&response.topics).error).await);
    // A heartbeat that timed out may have advanced the member since its last response.
    let is_rightly_stale = code == ErrorCode::STALE_MEMBER_EPOCH
        && with_later_epoch(client, group, id, generation).await.is_some();
    if !is_rightly_stale {
        client.expect("OffsetCommit", code, if group == CONSUMER { &[] } else { &REJOIN });
    }
    let mut checker = client.checker.open();
    checker.end_commit((group, index), offset, code);
    checker.require(!is_outdated || code != ErrorCode::NONE, "group-owner", || {
        format!("{id} commits in generation {generation}, after {last_generation:?}")
    });
}

pub(super) async fn check_offset(client: &mut Client, group: &'static str, index: i32) {
    let before = client.checker.open().topics.groups.acknowledged((group, index));
    let offset = client.committed_offset(group, index).await;
    client.checker.open().on_offset_read((group, index), before, offset);
}

const REJOIN: [ErrorCode; 4] = [
    ErrorCode::MEMBER_ID_REQUIRED,
    ErrorCode::UNKNOWN_MEMBER_ID,
    ErrorCode::ILLEGAL_GENERATION,
    ErrorCode::REBALANCE_IN_PROGRESS,
];

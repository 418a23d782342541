//! Groups that change their protocol while they run. The coordinator fails over after every call.

use synod_kafka_wire::{Field, Writer};
use synod_storage::engine::Space;

use super::*;
use crate::classic::ClassicGroup;
use crate::consumer::ConsumerGroup;
use crate::embedded::EmbeddedAssignment;
use crate::records::Key;

const REJOIN: Result<bool, ErrorCode> = Err(ErrorCode::REBALANCE_IN_PROGRESS);

#[derive(Default)]
struct Classic {
    id: String,
    generation: i32,
}

pub(super) fn subscription(owned: &[i32]) -> GroupProtocol {
    let mut out = Writer::new(0, false);
    ConsumerSubscription { version: 1, topics: vec!["t".into()] }.write(&mut out);
    Bytes::new().write(&mut out);
    ByTopic::collect(owned.iter().map(|index| ("t", *index))).write(&mut out);
    GroupProtocol { name: "range".into(), metadata: out.into_bytes() }
}

impl Classic {
    fn owning_both(leader: &mut Leader) -> Self {
        let mut member = Classic::default();
        assert_eq!(member.join(leader, &[]), Ok(true));
        assert_eq!(member.sync(leader), [0, 1]);
        member
    }

    /// Returns whether it leads.
    fn join(&mut self, leader: &mut Leader, owned: &[i32]) -> Result<bool, ErrorCode> {
        let request = JoinGroupRequest {
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 10_000,
            member_id: self.id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![subscription(owned)],
            ..Default::default()
        };
        let call = GroupCall::Join { request, client: Client::default(), needs_member_id: false };
        let joined: JoinGroupResponse = leader.group(call)?;
        leader.fail_over();
        (self.id, self.generation) = (joined.member_id, joined.generation);
        Ok(joined.leader == self.id)
    }

    /// As the leader, it takes both partitions.
    fn sync(&self, leader: &mut Leader) -> Vec<i32> {
        self.sync_taking(leader, &[("t", 0), ("t", 1)])
    }

    fn sync_taking(&self, leader: &mut Leader, partitions: &[(&str, i32)]) -> Vec<i32> {
        let topics = ByTopic::collect(partitions.iter().copied());
        let assignment = EmbeddedAssignment { topics, ..Default::default() }.encode(1);
        let request = SyncGroupRequest {
            generation: self.generation,
            member_id: self.id.clone(),
            assignments: vec![MemberAssignment { member_id: self.id.clone(), assignment }],
            ..Default::default()
        };
        let synced: SyncGroupResponse = leader.group(GroupCall::Sync(request)).unwrap();
        leader.fail_over();
        let topics = EmbeddedAssignment::decode(&synced.assignment).unwrap().topics;
        topics.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    fn heartbeat(&self, leader: &mut Leader) -> Result<bool, ErrorCode> {
        leader.fail_over();
        let (member_id, generation) = (self.id.clone(), self.generation);
        let request = HeartbeatRequest { member_id, generation, ..Default::default() };
        leader.group(GroupCall::Heartbeat(request))
    }

    fn commit(&self, leader: &mut Leader) -> Result<bool, ErrorCode> {
        let (member_id, generation) = (self.id.clone(), self.generation);
        let committer = Committer { generation, member_id, instance_id: None };
        let offsets = [(PARTITION, Offset::default())].into();
        leader.group(GroupCall::Commit { committer, offsets })
    }
}

#[test]
fn a_classic_member_hands_over_a_partition_and_gets_it_back() {
    for is_cooperative in [false, true] {
        let leader = &mut Leader::default();
        let mut old = Classic::owning_both(leader);
        assert_eq!(leader.heartbeat("new", 0, &[]), (2, vec![]));
        assert_eq!((old.heartbeat(leader), old.commit(leader)), (REJOIN, Ok(true)));
        if is_cooperative {
            assert_eq!((old.join(leader, &[0, 1]), old.sync(leader)), (Ok(false), vec![0]));
            assert_eq!(leader.heartbeat("new", 2, &[]), (2, vec![]));
        }
        let kept: &[i32] = if is_cooperative { &[0] } else { &[] };
        assert_eq!((old.join(leader, kept), old.sync(leader)), (Ok(false), vec![0]));
        assert_eq!(leader.heartbeat("new", 2, &[]), (2, vec![1]));
        assert_eq!(old.heartbeat(leader), Ok(true));

        leader.heartbeat("new", -1, &[]);
        assert_eq!((old.heartbeat(leader), old.commit(leader)), (REJOIN, Ok(true)));
        assert_eq!((old.join(leader, kept), old.sync(leader)), (Ok(true), vec![0, 1]));
    }
}

#[test]
fn a_cooperative_member_keeps_its_partitions_if_the_group_is_converted_during_a_rebalance() {
    let leader = &mut Leader::default();
    let mut old = Classic::owning_both(leader);
    assert_eq!(old.join(leader, &[0, 1]), Ok(true));
    assert_eq!(leader.heartbeat("new", 0, &[]), (4, vec![]));
    assert_eq!((old.join(leader, &[0, 1]), old.sync(leader)), (Ok(false), vec![0]));
}

/// A KIP-848 member joins, and its broker sees `count` partitions. Returns those that it gets.
fn join_seeing(leader: &mut Leader, revision: i64, count: i32) -> Result<Vec<i32>, ErrorCode> {
    join_seeing_topic(leader, revision, (PARTITION.topic, count))
}

fn join_seeing_topic(
    leader: &mut Leader,
    revision: i64,
    topic: (TopicId, i32),
) -> Result<Vec<i32>, ErrorCode> {
    let (member_id, topic_names) = ("new".into(), Some(vec!["t".into()]));
    let request = ConsumerGroupHeartbeatRequest { member_id, topic_names, ..Default::default() };
    let (client, topics) = (Client::default(), Some([topic].into()));
    let call =
        GroupCall::ConsumerHeartbeat(ConsumerHeartbeat { request, client, revision, topics });
    let HeartbeatReply::Response(response) = leader.group(call)? else { panic!("it has topics") };
    leader.fail_over();
    Ok(response.assignment.unwrap().topics.into_iter().flat_map(|own| own.partitions).collect())
}

#[test]
fn a_conversion_keeps_the_owner_of_a_partition_that_is_newer_than_the_catalog() {
    let (leader, mut old) = (&mut Leader::default(), Classic::default());
    old.join(leader, &[]).unwrap();
    old.sync_taking(leader, &[("t", 0), ("t", 1), ("t", 2), ("t", 3)]);
    assert_eq!(join_seeing(leader, 9, 2), Ok(vec![]));
    assert_eq!(join_seeing(leader, 10, 4), Ok(vec![]));
    assert_eq!((old.heartbeat(leader), old.join(leader, &[])), (REJOIN, Ok(false)));
    assert_eq!(join_seeing(leader, 10, 4).unwrap().len(), 2);
}

#[test]
fn a_conversion_waits_for_a_catalog_that_tells_whether_an_owned_topic_is_new_or_deleted() {
    let (leader, mut old) = (&mut Leader::default(), Classic::default());
    old.join(leader, &[]).unwrap();
    old.sync_taking(leader, &[("t", 0), ("t", 1), ("unknown", 0)]);
    leader.catalog_age_ms = 400;
    assert_eq!(join_seeing(leader, 9, 2), Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
    leader.pass(400);
    assert_eq!(join_seeing(leader, 9, 2), Ok(vec![]));
}

#[test]
fn a_recreated_topic_gets_no_owner_until_a_classic_member_has_given_up_its_old_id() {
    let leader = &mut Leader::default();
    let mut old = Classic::owning_both(leader);
    assert_eq!(join_seeing(leader, 9, 2), Ok(vec![]));

    // The other member's broker sees the new topic before the coordinator does.
    let count_taken =
        |leader: &mut Leader| join_seeing_topic(leader, 10, (TopicId(10), 2)).unwrap().len();
    assert_eq!(count_taken(leader), 0);
    leader.recreations = 1;
    assert_eq!(count_taken(leader), 0);
    assert_eq!((old.heartbeat(leader), old.join(leader, &[0, 1])), (REJOIN, Ok(false)));
    assert_eq!((old.sync(leader).len(), count_taken(leader)), (0, 0));
    assert_eq!(old.join(leader, &[]), Ok(false));
    assert_eq!((old.sync(leader).len(), count_taken(leader)), (1, 1));
}

#[test]
fn a_classic_member_that_subscribes_while_the_catalog_lags_gets_only_its_share() {
    // The catalog misses an added partition, the topic's creation, or its recreation.
    for (unseen_partitions, recreations) in [(1, 0), (2, 0), (0, 1)] {
        let leader = &mut Leader { unseen_partitions, ..Leader::default() };
        let topic = (TopicId(PARTITION.topic.0 + recreations), 2);
        let revision = 9 + i64::from(recreations);
        assert_eq!(join_seeing_topic(leader, revision, topic), Ok(vec![0, 1]));
        let mut classic = Classic::default();
        assert_eq!((classic.join(leader, &[]), classic.sync(leader)), (Ok(false), vec![]));
        assert_eq!(classic.heartbeat(leader), Ok(true));

        (leader.unseen_partitions, leader.recreations) = (0, recreations);
        assert_eq!(classic.heartbeat(leader), REJOIN);
        assert_eq!((classic.join(leader, &[]), classic.sync(leader)), (Ok(false), vec![]));
        assert_eq!(join_seeing_topic(leader, revision, topic), Ok(vec![0]));
        assert_eq!(classic.heartbeat(leader), REJOIN);
        assert_eq!((classic.join(leader, &[]), classic.sync(leader)), (Ok(false), vec![1]));
    }
}

#[test]
fn a_classic_member_that_does_not_join_in_time_loses_its_partitions() {
    let leader = &mut Leader::default();
    let mut old = Classic::owning_both(leader);
    leader.heartbeat("new", 0, &[]);
    assert_eq!(old.heartbeat(leader), REJOIN);
    leader.pass(9000);
    assert_eq!(leader.heartbeat("new", 2, &[]), (2, vec![]));
    leader.pass(1000);
    assert_eq!(leader.heartbeat("new", 2, &[]), (3, vec![0, 1]));
    assert_eq!(old.join(leader, &[0, 1]), Err(ErrorCode::UNKNOWN_MEMBER_ID));
}

#[test]
fn a_delayed_commit_is_refused_for_a_partition_that_another_member_has_owned_since() {
    let leader = &mut Leader::default();
    let mut old = Classic::owning_both(leader);
    let (member_id, generation) = (old.id.clone(), old.generation);
    leader.heartbeat("new", 0, &[]);
    assert_eq!((old.join(leader, &[]), old.sync(leader)), (Ok(false), vec![0]));
    assert_eq!(leader.heartbeat("new", 2, &[]), (2, vec![1]));

    // The other member stays, but without topics.
    let request = ConsumerGroupHeartbeatRequest { member_id: "new".into(), ..Default::default() };
    let (client, topics) = (Client::default(), Some(BTreeMap::new()));
    let heartbeat = ConsumerHeartbeat { request, client, revision: 2, topics };
    leader.group::<HeartbeatReply>(GroupCall::ConsumerHeartbeat(heartbeat)).unwrap();
    assert_eq!((old.join(leader, &[]), old.sync(leader)), (Ok(false), vec![0, 1]));

    let committer = Committer { generation, member_id, instance_id: None };
    let offsets = [(PartitionId { index: 1, ..PARTITION }, Offset::default())].into();
    let result = leader.group::<bool>(GroupCall::Commit { committer, offsets });
    assert_eq!(result, Err(ErrorCode::ILLEGAL_GENERATION));
}

#[test]
fn the_record_of_a_mixed_group_has_the_released_layout() {
    let leader = &mut Leader::default();
    Classic::owning_both(leader);
    leader.heartbeat("new", 0, &[]);
    let key = Key::Group("g".into()).to_bytes();
    let engine: &dyn Engine = &leader.engine;
    let record = engine.get(Space::Data, &key).unwrap().unwrap();
    let ((_, classic), (consumer, _)) =
        <((bool, ClassicGroup), (ConsumerGroup, u64))>::from_bytes(record).unwrap();
    assert_eq!((classic.members.len(), consumer.members.len()), (1, 2));
}

mod mixed_groups;
mod pending_offsets;
mod producers;
mod random_calls;
mod static_members;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::{Decoder, NodeId, ProposalId, Wire};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::*;
use synod_storage::engine::{Engine, MemoryEngine, WriteBatch};

use crate::assignor::{Subscriber, range, uniform};
use crate::*;

#[derive(Default)]
struct Leader {
    coordinator: Coordinator,
    engine: MemoryEngine,
    clock_ms: u64,
    catalog_age_ms: u64,
    /// How often the catalog's topic was deleted and created again.
    recreations: u32,
    /// How many of the topic's two partitions the catalog lacks. Without any, it lacks the topic.
    unseen_partitions: i32,
    last_call: u64,
    replies: BTreeMap<u64, Bytes>,
}

const PARTITION: PartitionId = PartitionId { topic: TopicId(9), index: 0 };
const TXN_EXPIRY_MS: u64 = 3_600_000;
const RETENTION_MS: u64 = 7 * 24 * 3_600_000;

struct OneTopic(TopicId, i32);

impl CatalogEntries for OneTopic {
    fn topic(&self, name: &str) -> Option<(TopicId, i32)> {
        (name == "t" && self.1 > 0).then_some((self.0, self.1))
    }

    fn has_topic(&self, topic: TopicId) -> bool {
        topic == self.0 && self.1 > 0
    }

    fn is_deleted(&self, _: TopicId) -> bool {
        false
    }

    fn session_timeout_ms(&self, _: &str) -> i32 {
        45_000
    }

    fn heartbeat_interval_ms(&self, _: &str) -> i32 {
        2000
    }
}

impl Leader {
    fn set_catalog(&mut self) {
        let settings = GroupSettings {
            min_session_timeout_ms: 6000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 500,
            max_classic_members: 100,
            max_consumer_members: 100,
            allows_upgrade: true,
            allows_downgrade: true,
            retention_ms: RETENTION_MS,
            retention_check_interval_ms: 600_000,
        };
        let topic = TopicId(PARTITION.topic.0 + self.recreations);
        let read_ms = self.clock_ms - self.catalog_age_ms;
        let entries = std::sync::Arc::new(OneTopic(topic, 2 - self.unseen_partitions));
        self.coordinator.set_catalog(Some(Catalog {
            revision: 9 + i64::from(self.recreations) - i64::from(self.unseen_partitions),
            read_ms,
            settings,
            txn_expiry_ms: TXN_EXPIRY_MS,
            entries,
        }));
    }

    fn pass(&mut self, ms: u64) {
        for step in 0..=ms / 100 {
            self.clock_ms += step.min(1) * 100;
            self.set_catalog();
            self.coordinator.set_clock(self.clock_ms);
            let ((entries, replies), mut batch) = (self.coordinator.turn(), WriteBatch::default());
            let mut changes = Decoder::new(entries.concat().into());
            while changes.remaining() > 0 {
                Change::take(&mut changes).unwrap().apply(&mut batch);
            }
            self.engine.write(batch).unwrap();
            self.replies.extend(replies.into_iter().map(|(id, reply)| (id.counter, reply)));
        }
    }

    fn fail_over(&mut self) {
        self.coordinator = Coordinator::load(&self.engine).unwrap();
        self.pass(0);
    }

    fn call<T: Wire>(&mut self, call: Call) -> Result<T, ErrorCode> {
        self.set_catalog();
        self.last_call += 1;
        let id = ProposalId { node: NodeId(1), start_number: 1, counter: self.last_call };
        self.coordinator.on_call(id, Wire::from_bytes(call.to_bytes()).unwrap());
        while !self.replies.contains_key(&id.counter) {
            self.pass(100);
        }
        Wire::from_bytes(self.replies[&id.counter].clone()).unwrap()
    }

    fn group<T: Wire>(&mut self, call: GroupCall) -> Result<T, ErrorCode> {
        self.call(Call::Group { id: "g".into(), call })
    }

    /// Joins as a new process, and syncs.
    fn join(&mut self, instance: &str) -> HeartbeatRequest {
        let mut request = JoinGroupRequest {
            session_timeout_ms: 6000,
            rebalance_timeout_ms: 60_000,
            instance_id: Some(instance.into()),
            protocol_type: "test".into(),
            protocols: vec![GroupProtocol::default()],
            ..Default::default()
        };
        let JoinGroupResponse { generation, member_id, .. } = loop {
            let call = GroupCall::Join {
                request: request.clone(),
                client: Client::default(),
                needs_member_id: true,
            };
            match self.group::<JoinGroupResponse>(call).unwrap() {
                joined if joined.error == ErrorCode::NONE => break joined,
                waiting => request.member_id = waiting.member_id,
            }
        };
        let sync =
            SyncGroupRequest { generation, member_id: member_id.clone(), ..Default::default() };
        self.group::<SyncGroupResponse>(GroupCall::Sync(sync)).unwrap();
        HeartbeatRequest {
            generation,
            member_id,
            instance_id: request.instance_id,
            ..Default::default()
        }
    }

    /// Returns the member's epoch and its partitions.
    fn heartbeat(&mut self, id: &str, member_epoch: i32, owned: &[i32]) -> (i32, Vec<i32>) {
        let owned =
            TopicPartitions { topic_id: PARTITION.topic.to_uuid(), partitions: owned.into() };
        let request = ConsumerGroupHeartbeatRequest {
            member_id: id.into(),
            member_epoch,
            rebalance_timeout_ms: 10_000,
            owned: Some(vec![owned.clone()]),
            ..Default::default()
        };
        let (client, topics) = (Client::default(), Some([(PARTITION.topic, 2)].into()));
        let call = GroupCall::ConsumerHeartbeat(ConsumerHeartbeat {
            request,
            client,
            revision: 1,
            topics,
        });
        let Ok(HeartbeatReply::Response(response)) = self.group(call) else { panic!("refused") };
        let topics = response.assignment.map_or(vec![owned], |own| own.topics);
        (response.member_epoch, topics.into_iter().flat_map(|own| own.partitions).collect())
    }

    fn txn(&mut self, producer: Producer, call: TxnCall) -> Result<(Producer, u64), ErrorCode> {
        loop {
            match self.call(Call::Txn { id: "t".into(), producer, call: call.clone() })? {
                TxnReply::Done { producer, txn } => return Ok((producer, txn)),
                TxnReply::Unfinished(Markers { id, txn, .. }) => {
                    self.fail_over();
                    self.call::<bool>(Call::CompleteTxn { id, txn })?;
                }
            }
        }
    }

    fn begin_with_offset(&mut self, producer: Producer, offset: i64) -> u64 {
        self.txn(producer, TxnCall::Add([PARTITION].into())).unwrap();
        let committer = Committer { generation: -1, member_id: String::new(), instance_id: None };
        let offsets = [(PARTITION, Offset { offset, ..Offset::default() })].into();
        self.txn(producer, TxnCall::CommitOffsets { group: "g".into(), committer, offsets })
            .unwrap()
            .1
    }

    /// And whether it is stable.
    fn offset(&mut self) -> (Option<i64>, bool) {
        let call = Call::FetchOffsets { group: "g".into(), only: None };
        let (offsets, unstable): (Offsets, BTreeSet<PartitionId>) = self.call(call).unwrap();
        (offsets.get(&PARTITION).map(|own| own.offset), unstable.is_empty())
    }
}

#[test]
fn a_generation_survives_a_failover_a_clock_jump_and_a_static_restart_but_not_silence() {
    let mut leader = Leader::default();
    let first = leader.join("a");
    leader.fail_over();
    leader.clock_ms += 3_600_000;
    leader.pass(1000);
    assert_eq!(leader.group(GroupCall::Heartbeat(first.clone())), Ok(true));
    let restarted = leader.join("a");
    assert_eq!(restarted.generation, first.generation);
    assert_eq!(
        leader.group::<bool>(GroupCall::Heartbeat(first)),
        Err(ErrorCode::FENCED_INSTANCE_ID)
    );
    let before_ms = leader.clock_ms;
    assert_eq!(leader.join("b").generation, restarted.generation + 1);
    assert!((5000..7000).contains(&(leader.clock_ms - before_ms)));
    assert_eq!(
        leader.group::<bool>(GroupCall::Heartbeat(restarted)),
        Err(ErrorCode::UNKNOWN_MEMBER_ID)
    );
}

#[test]
fn a_partition_moves_only_after_its_owner_has_revoked_it_or_timed_out() {
    for revokes in [true, false] {
        let mut leader = Leader::default();
        assert_eq!(leader.heartbeat("a", 0, &[]), (1, vec![0, 1]));
        assert_eq!(leader.heartbeat("b", 0, &[]), (2, vec![]));
        assert_eq!(leader.heartbeat("a", 1, &[0, 1]), (1, vec![0]));
        leader.fail_over();
        assert_eq!(leader.heartbeat("b", 2, &[]), (2, vec![]));
        if revokes {
            // The second is a retry after a lost response.
            (0..2).for_each(|_| assert_eq!(leader.heartbeat("a", 1, &[0]), (2, vec![0])));
            assert_eq!(leader.heartbeat("b", 2, &[]), (2, vec![1]));
        } else {
            leader.pass(10_000);
            assert_eq!(leader.heartbeat("b", 2, &[]), (3, vec![0, 1]));
        }
    }
}

#[test]
fn offsets_follow_their_transaction_and_expire_after_a_week() {
    let (mut leader, init) = (Leader::default(), TxnCall::Init { timeout_ms: 5000 });
    let (producer, _) = leader.txn(Producer::NONE, init.clone()).unwrap();
    let commit = TxnCall::End { txn: leader.begin_with_offset(producer, 1), commit: true };
    assert_eq!(leader.offset(), (None, false));
    (0..2).for_each(|_| _ = leader.txn(producer, commit.clone()).unwrap());
    assert_eq!(leader.offset(), (Some(1), true));

    let txn = leader.begin_with_offset(producer, 2);
    assert_eq!(leader.txn(producer, commit), Err(ErrorCode::INVALID_TXN_STATE));
    leader.pass(5000);
    assert!(!leader.call::<Vec<Markers>>(Call::UnfinishedTxns).unwrap()[0].commit);
    let fenced = Err(ErrorCode::PRODUCER_FENCED);
    assert_eq!(leader.txn(producer, TxnCall::End { txn, commit: true }), fenced);
    let (resumed, _) = leader.txn(producer, init.clone()).unwrap();
    leader.begin_with_offset(resumed, 3);
    leader.txn(Producer::NONE, init.clone()).unwrap();
    assert_eq!((leader.txn(resumed, init), leader.offset()), (fenced, (Some(1), true)));

    leader.clock_ms += 7 * 24 * 3_600_000;
    leader.pass(600_000);
    leader.fail_over();
    assert_eq!(leader.offset(), (None, true));
    assert!(leader.call::<Producer>(Call::NewProducer).unwrap().id > producer.id);
}

#[test]
fn assignors_cover_each_partition_once_and_uniform_moves_only_to_the_new_member() {
    let topics = BTreeMap::from([(TopicId(1), 7), (TopicId(2), 30), (TopicId(3), 1)]);
    for is_uniform in [true, false] {
        let mut targets: Vec<BTreeSet<PartitionId>> = Vec::new();
        for count in 1..45 {
            let before = targets.clone();
            targets.push(BTreeSet::new());
            let members = targets.iter_mut().map(|target| Subscriber { topics: &topics, target });
            (if is_uniform { uniform } else { range })(&mut Vec::from_iter(members));
            let all = Vec::from_iter(targets.iter().flatten());
            assert_eq!((all.len(), BTreeSet::from_iter(all).len()), (38, 38));
            if is_uniform {
                assert!(targets.iter().all(|own| own.len().abs_diff(38 / count) <= 1));
                assert!(before.iter().zip(&targets).all(|(old, new)| new.is_subset(old)));
            }
        }
    }
}

#[test]
fn offsets_from_an_old_backup_expire_a_week_after_the_restore() {
    let mut leader = Leader::default();
    let (producer, _) = leader.txn(Producer::NONE, TxnCall::Init { timeout_ms: 5000 }).unwrap();
    let commit = TxnCall::End { txn: leader.begin_with_offset(producer, 1), commit: true };
    leader.txn(producer, commit).unwrap();
    let mut batch = WriteBatch::default();
    adapt_restored(&leader.engine, 1_000_000, &mut batch).unwrap();
    leader.engine.write(batch).unwrap();
    leader.clock_ms = synod_base::time::RESTORED_ID_EPOCH_SECONDS * 1000;
    for expected in [Some(1), None] {
        leader.fail_over();
        leader.pass(600_000);
        assert_eq!(leader.offset(), (expected, true));
        leader.clock_ms += 7 * 24 * 3_600_000;
    }
}

#[test]
fn an_offset_stays_for_the_longer_retention_that_its_commit_asked_for() {
    let mut leader = Leader::default();
    let committer = Committer { generation: -1, member_id: String::new(), instance_id: None };
    let offset = Offset { offset: 7, committed_ms: RETENTION_MS, ..Offset::default() };
    leader
        .group::<bool>(GroupCall::Commit { committer, offsets: [(PARTITION, offset)].into() })
        .unwrap();
    for expected in [Some(7), None] {
        leader.clock_ms += RETENTION_MS;
        leader.pass(11 * 60 * 1000);
        assert_eq!(leader.offset().0, expected);
    }
}

#[test]
fn no_offset_expires_while_the_retention_setting_may_be_outdated() {
    let mut leader = Leader::default();
    let committer = Committer { generation: -1, member_id: String::new(), instance_id: None };
    let offsets = [(PARTITION, Offset::default())].into();
    leader.group::<bool>(GroupCall::Commit { committer, offsets }).unwrap();
    leader.clock_ms += RETENTION_MS;
    for (catalog_age_ms, expected) in [(60_000, Some(0)), (0, None)] {
        leader.catalog_age_ms = catalog_age_ms;
        leader.pass(600_000);
        assert_eq!(leader.offset().0, expected);
    }
}

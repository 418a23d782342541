//! One host without a node: a new kind of partition, and the groups and peers of format version 2.

mod damage;
mod direct_reads;
mod direct_writes;
mod file_space;
mod lazy_apply;
mod transfers;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::disk::VirtualDisk;
use synod_base::{ClusterId, Decoder, GroupId, Instant, LogStart, NodeId, Wire};
use synod_request::RequestToken;
use synod_request::groups::ConsensusProtocol::{Paxos, Raft};
use synod_request::groups::{
    BackupCall, Call, CallError, CallResult, LeaderCall, Outcome, PartitionKind,
};
use synod_request::rows::{Command, Span, Txn};
use synod_resp::partition::{self, Answer, Batch, Ticket};
use synod_storage::engine::{Engine, EngineError, MemoryEngine, Space, WriteBatch};
use synod_storage::wal::{Wal, WalIdentity, WalLimits};

use crate::message::{self, Message};
use crate::record::{Record, ReplicaRecord};
use crate::*;

/// An append-only log. A command is a record and returns its offset. A query is an offset.
struct Topic {
    engine: Arc<dyn Engine>,
    end_offset: u64,
    applied: LogStart,
}

impl Partition for Topic {
    fn open(OpenContext { engine, applied, .. }: OpenContext) -> Result<Self, EngineError> {
        let end_offset =
            engine.get(Space::Meta, b"end")?.map_or(0, |end| u64::from_bytes(end).unwrap());
        Ok(Topic { engine, end_offset, applied })
    }

    fn check_command(command: &Bytes, _: bool) -> Result<(), CallError> {
        String::from_bytes(command.clone()).map(drop).map_err(|_| CallError::Malformed)
    }

    fn apply(
        &mut self,
        position: LogStart,
        payload: &Bytes,
        batch: &mut WriteBatch,
        mut results: Option<&mut Vec<Bytes>>,
    ) -> Result<(), ApplyError> {
        let mut records = Decoder::new(payload.clone());
        while records.remaining() > 0 {
            batch.put(Space::Data, self.end_offset.to_bytes(), String::take(&mut records)?);
            results.iter_mut().for_each(|results| results.push(self.end_offset.to_bytes()));
            self.end_offset += 1;
        }
        self.applied = position;
        Ok(())
    }

    fn flush(&mut self, _: bool, batch: &mut WriteBatch) -> LogStart {
        batch.put(Space::Meta, "end", self.end_offset.to_bytes());
        self.applied
    }

    fn query(&mut self, offset: Bytes) -> Result<Option<Bytes>, EngineError> {
        self.engine.get(Space::Data, &offset)
    }

    fn status(&self) -> PartitionStatus {
        PartitionStatus::default()
    }
}

const TOPIC: PartitionKind = PartitionKind(99);
const WITH_TOPICS: &[Kind] = &[KINDS[0], KINDS[1], Kind::new::<Topic>(TOPIC)];
const ME: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const GROUP: GroupId = GroupId(2);

struct Fixture {
    host: PartitionHost,
    wal: Wal,
    disk: VirtualDisk,
    engine: MemoryEngine,
    now: Instant,
    start_number: u32,
    number: u64,
    sent: Vec<(NodeId, Bytes)>,
    results: BTreeMap<RequestToken, CallResult>,
}

impl Fixture {
    fn with(call: Call) -> Self {
        let mut new = Self::open(VirtualDisk::new(1), MemoryEngine::new(), 1, WITH_TOPICS).unwrap();
        assert_eq!(new.call(ME, call), Some(Ok(Outcome::Done)));
        new
    }

    fn open(
        disk: VirtualDisk,
        engine: MemoryEngine,
        start_number: u32,
        kinds: &'static [Kind],
    ) -> Result<Self, OpenError> {
        let identity = WalIdentity { cluster: ClusterId(1), node: ME };
        let limits = WalLimits { segment_bytes: 64 << 10, max_spares: 1 };
        let (mut wal, recovered) =
            Wal::open(Arc::new(disk.clone()), "wal", identity, limits).unwrap();
        let config = HostConfig {
            node: ME,
            start_number,
            seed: 1,
            timing: Timing::default(),
            mark_every_bytes: usize::MAX,
            snapshot_chunk_bytes: 4096,
            kinds,
        };
        let files = synod_storage::files::FileStore::open(Arc::new(disk.clone())).unwrap();
        let storage = crate::Storage { engine: Arc::new(engine.clone()), files };
        let mut host = PartitionHost::new(config, storage);
        wal.append(&host.recover(recovered)?).unwrap();
        let (now, number, sent, results) = Default::default();
        let mut fixture =
            Fixture { host, wal, disk, engine, now, start_number, number, sent, results };
        fixture.run(1);
        Ok(fixture)
    }

    fn restart(self, kinds: &'static [Kind]) -> Result<Self, OpenError> {
        drop(self.wal);
        Self::open(self.disk, self.engine, self.start_number + 1, kinds)
    }

    fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.now = self.now + Timing::default().tick;
            while self.turn() {}
        }
    }

    fn turn(&mut self) -> bool {
        self.number += 1;
        let mut log = LogBatch { number: self.number, ..LogBatch::default() };
        self.host.turn(self.now, [ME].into_iter(), &mut self.sent, &mut log).unwrap();
        self.host.check();
        self.results.extend(self.host.finished(self.now));
        let mut tasks = Vec::new();
        self.host.take_tasks(self.now, &mut tasks);
        run_tasks(&mut tasks);
        tasks.into_iter().for_each(|task| self.host.on_task_done(self.now, task).unwrap());
        self.wal.append(&log.records).and_then(|()| self.wal.sync()).unwrap();
        self.host.on_log_durable(log.number);
        if self.host.needs_persist() {
            self.host.on_persist_started();
            self.host.storage.engine.persist().unwrap();
            self.host.on_persisted();
        }
        self.host.is_busy()
    }

    fn call(&mut self, node: NodeId, call: Call) -> Option<CallResult> {
        let token = RequestToken(self.number);
        self.host.on_call(self.now, token, node, call).unwrap();
        self.run(1);
        self.results.remove(&token)
    }

    fn ask(&mut self, call: LeaderCall) -> Result<Bytes, CallError> {
        match self.call(ME, Call::Leader { group: GROUP, call }).unwrap()? {
            Outcome::Answer(bytes) => Ok(bytes),
            other => panic!("{other:?}"),
        }
    }

    fn increment(&mut self, number: u64) -> Result<Bytes, CallError> {
        let (ticket, commands) =
            (Ticket { lane: 0, number }, vec![vec!["incr".into(), "n".into()]]);
        let request = partition::Request::Run(Batch { ticket, commands, ..Batch::default() });
        let call = partition::Call { partition: 0, partitions: 1, request };
        match Answer::from_bytes(self.ask(LeaderCall::Execute(call.to_bytes()))?) {
            Ok(Answer::Executed(executed)) => Ok(executed.replies),
            other => panic!("{other:?}"),
        }
    }

    fn record(&self) -> ReplicaRecord {
        match Record::load_all(&self.engine).unwrap().remove(0) {
            (GROUP, Record::Replica(record)) => record,
            other => panic!("{other:?}"),
        }
    }
}

fn create(kind: PartitionKind, node: NodeId) -> Call {
    Call::Create { kind, protocol: Raft, groups: vec![(GROUP, vec![node])] }
}

fn append(record: &str) -> LeaderCall {
    LeaderCall::Write(record.to_owned().to_bytes())
}

fn put() -> LeaderCall {
    LeaderCall::Write(Command::Txn(Txn::default().put(1, "x")).to_bytes())
}

fn untyped() -> Fixture {
    let mut fixture = Fixture::with(Call::CreateUntyped(vec![(GROUP, vec![ME])]));
    fixture.ask(LeaderCall::Write(Command::Own(Span::default()).to_bytes())).unwrap();
    assert_eq!(fixture.record().kind, None);
    fixture
}

#[test]
fn a_new_kind_needs_only_the_trait_and_is_refused_by_a_host_without_it() {
    let mut fixture = Fixture::with(create(TOPIC, ME));
    assert_eq!(fixture.ask(append("first")), Ok(0u64.to_bytes()));
    let mut fixture = fixture.restart(WITH_TOPICS).unwrap();
    assert_eq!(fixture.ask(append("second")), Ok(1u64.to_bytes()));
    assert_eq!(fixture.ask(LeaderCall::Read(0u64.to_bytes())).unwrap(), "first");
    assert_eq!(fixture.call(ME, create(PartitionKind(100), ME)), Some(Err(CallError::Malformed)));
    let error = fixture.restart(KINDS).err().unwrap().to_string();
    assert!(error.contains("kind 99, which needs a newer version"), "{error}");
}

#[test]
fn a_partition_rejects_the_calls_of_another_kind() {
    assert_eq!(
        Fixture::with(create(PartitionKind::ROWS, ME)).increment(1),
        Err(CallError::Malformed)
    );
    assert_eq!(
        Fixture::with(create(PartitionKind::REDIS, ME)).ask(put()),
        Err(CallError::Malformed)
    );
}

#[test]
fn a_task_that_finds_no_space_is_finished_later_and_applies_its_entries_once() {
    let mut fixture = Fixture::with(create(TOPIC, ME));
    fixture.engine.set_full(true);
    assert_eq!(fixture.call(ME, Call::Leader { group: GROUP, call: append("first") }), None);
    fixture.run(20);
    assert_eq!(fixture.ask(append("rejected")), Err(CallError::DiskFull));
    fixture.engine.set_full(false);
    fixture.run(10);
    assert_eq!(fixture.results.pop_first().unwrap().1, Ok(Outcome::Answer(0u64.to_bytes())));
    assert_eq!(fixture.ask(append("second")), Ok(1u64.to_bytes()));
}

#[test]
fn an_untyped_group_becomes_rows_with_its_first_row() {
    let mut fixture = untyped();
    fixture.ask(put()).unwrap();
    assert_eq!(fixture.record().kind, Some(PartitionKind::ROWS));
}

#[test]
fn an_untyped_redis_group_is_recognized_by_its_log_or_by_its_state() {
    for ticks_to_flush in [0, 200] {
        let mut fixture = untyped();
        assert_eq!(fixture.increment(1).unwrap(), ":1\r\n");
        fixture.run(ticks_to_flush);
        let mut batch = WriteBatch::default();
        ReplicaRecord { kind: None, ..fixture.record() }.save(GROUP, &mut batch);
        fixture.engine.write(batch).unwrap();
        let mut fixture = fixture.restart(KINDS).unwrap();
        assert_eq!(fixture.record().kind, Some(PartitionKind::REDIS));
        assert_eq!(fixture.increment(2).unwrap(), ":2\r\n");
    }
}

#[test]
fn a_peer_of_version_2_gets_only_messages_that_it_can_decode() {
    let heartbeats: [(&[u8], bool); 2] =
        [(&[0, 1, 0, 0], false), (&[0, 1, 0, 0, 6, 0, 1, 3], true)];
    for (heartbeat, knows_kinds) in heartbeats {
        let mut fixture = Fixture::with(create(PartitionKind::REDIS, ME));
        fixture
            .call(ME, Call::Leader { group: GROUP, call: LeaderCall::Reconfigure(vec![ME, PEER]) });
        let frame = [heartbeat, &Message::NoReplica(GROUP).to_bytes()].concat();
        fixture.host.on_frame(fixture.now, PEER, frame.into()).unwrap().unwrap();
        fixture.call(PEER, create(PartitionKind::REDIS, PEER));
        let messages =
            fixture.sent.drain(..).flat_map(|sent| message::decode(sent.1).unwrap().messages);
        let typed = messages.filter_map(|message| match message {
            Message::Call { call, .. } => Some(matches!(call, Call::Create { .. })),
            Message::Chunk(_) => Some(false),
            Message::TypedChunk { .. } => Some(true),
            _ => None,
        });
        assert_eq!(typed.collect::<Vec<_>>(), [knows_kinds; 2]);
        assert_eq!(fixture.call(PEER, create(TOPIC, PEER)).is_none(), knows_kinds);
    }
}

#[test]
fn a_partition_changes_its_protocol_and_keeps_it_across_a_restart() {
    let mut fixture = Fixture::with(create(PartitionKind::REDIS, ME));
    assert_eq!(fixture.increment(1).unwrap(), ":1\r\n");
    let change = Call::Leader { group: GROUP, call: LeaderCall::SetConsensus(Paxos) };
    assert_eq!(fixture.call(ME, change.clone()), Some(Ok(Outcome::InProgress)));
    assert_eq!(fixture.increment(2).unwrap(), ":2\r\n");
    assert_eq!(fixture.call(ME, change), Some(Ok(Outcome::Done)));
    let mut fixture = fixture.restart(KINDS).unwrap();
    assert_eq!(fixture.increment(3).unwrap(), ":3\r\n");
    let expected = Outcome::Protocols(vec![(GROUP, Paxos)]);
    assert_eq!(fixture.call(ME, Call::Protocols), Some(Ok(expected)));
}

#[test]
fn paxos_is_refused_while_a_member_is_down_or_of_version_2() {
    let mut fixture = Fixture::with(create(PartitionKind::ROWS, ME));
    fixture.call(ME, Call::Leader { group: GROUP, call: LeaderCall::Reconfigure(vec![ME, PEER]) });
    let change = Call::Leader { group: GROUP, call: LeaderCall::SetConsensus(Paxos) };
    assert_eq!(fixture.call(ME, change.clone()), Some(Err(CallError::Unreachable)));
    fixture.host.on_frame(fixture.now, PEER, vec![0, 1, 0, 0].into()).unwrap().unwrap();
    let create = Call::Create { kind: PartitionKind::ROWS, protocol: Paxos, groups: Vec::new() };
    for (node, call) in [(ME, change.clone()), (PEER, change), (PEER, create)] {
        assert_eq!(fixture.call(node, call), Some(Err(CallError::OutdatedNode(PEER))));
    }
    assert_eq!(fixture.call(PEER, Call::Protocols), Some(Ok(Outcome::Protocols(Vec::new()))));
}

#[test]
fn a_pause_holds_writes_until_it_is_confirmed_or_times_out() {
    let mut fixture = Fixture::with(create(TOPIC, ME));
    let leader = |call| Call::Leader { group: GROUP, call };
    for (backup, ticks, outcome) in [(1, 0, Outcome::Done), (2, 150, Outcome::InProgress)] {
        let paused = fixture.call(ME, leader(LeaderCall::Pause(backup)));
        let Some(Ok(Outcome::Captured(position))) = paused else { panic!("{paused:?}") };
        let write = RequestToken(fixture.number);
        assert_eq!(fixture.call(ME, leader(append("held"))), None);
        fixture.run(ticks);
        let confirm = leader(LeaderCall::Confirm { backup, position });
        assert_eq!(fixture.call(ME, confirm), Some(Ok(outcome)));
        assert!(matches!(fixture.results.get(&write), Some(Ok(Outcome::Answer(_)))));
    }
}

#[test]
fn a_replica_without_a_leader_completes_an_interrupted_flush_before_it_is_captured() {
    let mut fixture = Fixture::with(create(PartitionKind::REDIS, ME));
    fixture.increment(1).unwrap();
    let mut before = fixture.record();
    let capture = Call::Backup { backup: 1, call: BackupCall::Capture(GROUP) };
    let flushed = fixture.call(ME, capture.clone());
    assert_ne!(fixture.record().applied, before.applied);
    // As if the crash had come before the record's write, in a group whose other voter is lost.
    before.membership.voters.push(PEER);
    let mut batch = WriteBatch::default();
    before.save(GROUP, &mut batch);
    fixture.engine.write(batch).unwrap();
    assert_eq!(fixture.restart(KINDS).unwrap().call(ME, capture), flushed);
}

mod segments;

use std::sync::Arc;

use fastrand::Rng;
use synod_base::disk::{Crash, VirtualDisk};
use synod_base::{LogIndex, LogStart};
use synod_kafka_wire::batch::{AbortedFilter, Batch, BatchEncoder, Producer};
use synod_kafka_wire::{Compression, ErrorCode, Record};
use synod_request::repair::{Loss, SalvageCursor};
use synod_storage::engine::{Engine, MemoryEngine, WriteBatch};
use synod_storage::files::{FileId, FileSet, FileStore};

use crate::*;

/// A log, and the commands that a WAL would replay.
struct Replica {
    disk: VirtualDisk,
    engine: MemoryEngine,
    store: Arc<FileStore>,
    log: Log,
    stored: LogStart,
    commands: Vec<Command>,
}

impl Replica {
    fn new() -> Self {
        Replica::open(VirtualDisk::new(1), MemoryEngine::new(), LogStart::default())
    }

    fn open(disk: VirtualDisk, engine: MemoryEngine, stored: LogStart) -> Self {
        let store = FileStore::open(Arc::new(disk.clone())).unwrap();
        let files = FileSet::open(store.clone(), 1, &engine).unwrap();
        let log = Log::open(Arc::new(engine.clone()), files, stored).unwrap();
        Replica { disk, engine, store, log, stored, commands: Vec::new() }
    }

    fn apply(&mut self, command: Command) -> CommandResult {
        self.commands.push(command.clone());
        self.log
            .start_entry(LogStart { index: LogIndex(self.commands.len() as u64), ..self.stored });
        let (result, mut batch) = (self.log.apply(command).unwrap(), WriteBatch::default());
        self.log.write_files(false).unwrap();
        self.stored = self.log.flush(&mut batch);
        self.engine.write(batch).unwrap();
        self.log.on_written();
        result
    }

    fn sync(&mut self) {
        self.store.sync(&self.engine).unwrap();
        self.apply(Command::Noop).unwrap();
    }

    /// The engine keeps everything, which is the worst case for the files.
    fn crash(&mut self) {
        self.disk.crash(Crash::KeepRandomSubset);
        let replayed = self.commands.split_off(self.stored.index.0 as usize);
        let opened = Replica::open(self.disk.clone(), self.engine.clone(), self.stored);
        *self = Replica { commands: std::mem::take(&mut self.commands), ..opened };
        replayed.into_iter().for_each(|command| _ = self.apply(command));
    }

    fn append(&mut self, encoder: BatchEncoder, records: &[Record]) -> CommandResult {
        self.apply(Command::Append(append(encoder, records)))
    }

    fn read(&self, mut offset: i64, max_bytes: u32) -> Result<Vec<Record>, ErrorCode> {
        let mut records = Vec::new();
        loop {
            let fetch = Fetch { offset, max_bytes, needs_one_batch: true, read_committed: true };
            let fetched = self.log.reader().fetch(fetch)?;
            let mut filter = AbortedFilter::new(fetched.aborted);
            for batch in Batch::all(&fetched.batches).map(Result::unwrap) {
                if !filter.is_aborted(&batch.header) && !batch.header.is_control() {
                    let bytes = batch.decompress().unwrap();
                    let all = batch.header.records(&bytes).map(|one| one.unwrap().to_record());
                    records.extend(all.filter(|one| one.offset >= offset));
                }
            }
            if std::mem::replace(&mut offset, fetched.next_offset) == offset {
                return Ok(records);
            }
        }
    }
}

fn append(encoder: BatchEncoder, records: &[Record]) -> Append {
    let batch = encoder.encode(records);
    Append { now_ms: 1, segment_bytes: 300_000, segment_ms: 9, follows_first_batch: false, batch }
}

fn by(id: i64, epoch: i16, base_sequence: i32) -> BatchEncoder {
    BatchEncoder { producer: Producer { id, epoch }, base_sequence, ..Default::default() }
}

#[test]
fn reads_by_offset_and_time_match_a_model_across_crashes_and_deletions() {
    let (mut rng, mut replica) = (Rng::with_seed(synod_features::seed(7)), Replica::new());
    let (mut model, mut start) = (Vec::<Record>::new(), 0);
    for _ in 0..400 {
        let end = model.len() as i64;
        let records = Vec::from_iter((end..end + rng.i64(1..5)).map(|offset| {
            let value = Some(vec![offset as u8; [9, 900, 9_000, 70_000][rng.usize(..4)]].into());
            Record { offset, timestamp: offset + rng.i64(0..50), value, ..Record::default() }
        }));
        let compression = Compression::ALL[rng.usize(..10).saturating_sub(5)];
        assert_eq!(
            replica.append(BatchEncoder { compression, ..Default::default() }, &records),
            Ok(end)
        );
        model.extend(records);
        match rng.u8(..20) {
            0 => replica.crash(),
            1 => start = replica.apply(Command::DeleteBefore(rng.i64(start..=end))).unwrap(),
            2..5 => replica.sync(),
            _ => {}
        }
        let from = rng.i64(start..=end);
        assert!(replica.read(from, rng.u32(..200_000)).unwrap() == model[from as usize..]);
        assert_eq!(replica.read(start - 1, 1), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
        let time = from + 40;
        let first = model[start as usize..].iter().find(|record| record.timestamp >= time);
        let expected = first.map_or((-1, -1), |record| (record.offset, record.timestamp));
        assert_eq!(replica.log.reader().list_offset(time, false), Ok(expected));
    }
    replica.apply(Command::DeleteBefore(-1)).unwrap();
    (0..2).for_each(|_| replica.sync());
    assert_eq!((replica.log.size_bytes(), replica.store.disk_bytes()), (0, 0));
}

#[test]
fn sequence_numbers_are_checked_after_a_restart_and_wrap_around() {
    let (mut replica, two) = (Replica::new(), [Record::default(), Record::default()]);
    let out_of_order = Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    let second = Append { follows_first_batch: true, ..append(by(1, 0, 2), &two) };
    assert_eq!(replica.apply(Command::Append(second)), out_of_order);
    assert_eq!(replica.append(by(1, 0, i32::MAX), &two), Ok(0));
    replica.sync();
    replica.crash();
    assert_eq!(replica.append(by(1, 0, 1), &two), Ok(2));
    assert_eq!(replica.append(by(1, 0, i32::MAX), &two), Ok(0));
    assert_eq!(replica.append(by(1, 0, 4), &two), out_of_order);
    assert_eq!(replica.append(by(1, 1, 3), &two), out_of_order);
    assert_eq!(replica.append(by(1, 1, 0), &two), Ok(4));
    assert_eq!(replica.append(by(1, 0, 3), &two), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
}

#[test]
fn a_late_command_or_batch_does_not_affect_the_next_transaction() {
    let (mut replica, producer) = (Replica::new(), Producer { id: 1, epoch: 0 });
    let begin = |txn| Command::BeginTxn { producer, txn, now_ms: 1 };
    let end = |txn, commit| Command::EndTxn { producer, txn, commit, now_ms: 1 };
    let write = |sequence| {
        let encoder = BatchEncoder { is_transactional: true, ..by(1, 0, sequence) };
        Command::Append(append(encoder, &[Record::default()]))
    };
    for command in [begin(5), write(0), end(5, false), begin(5)] {
        replica.apply(command).unwrap();
    }
    assert_eq!(replica.apply(write(1)), Err(ErrorCode::INVALID_TXN_STATE));
    for command in [begin(6), write(1), end(5, false)] {
        replica.apply(command).unwrap();
    }
    assert_eq!(replica.log.bounds(), Bounds { start: 0, stable: 2, end: 3 });
    assert_eq!(replica.read(0, 1000), Ok(Vec::new()));
    replica.apply(end(6, true)).unwrap();
    assert_eq!(replica.read(0, 1), Ok(vec![Record { offset: 2, ..Record::default() }]));
}

#[test]
fn no_flipped_bit_of_a_segment_is_served() {
    for position in 0..BatchEncoder::default().encode(&[Record::default()]).len() as u64 {
        let mut replica = Replica::new();
        replica.append(BatchEncoder::default(), &[Record::default()]).unwrap();
        replica.sync();
        replica.disk.flip_bit(&FileId { owner: 1, number: 1 }.path(), position).unwrap();
        assert_eq!(replica.read(0, 1000), Err(ErrorCode::KAFKA_STORAGE_ERROR), "{position}");
        assert!(replica.store.damage().is_some());
    }
}

#[test]
fn giving_up_an_abort_marker_keeps_the_next_transaction_readable() {
    let (mut replica, producer) = (Replica::new(), Producer { id: 1, epoch: 0 });
    let path = FileId { owner: 1, number: 1 }.path();
    for (txn, commit) in [(1, false), (2, true)] {
        replica.apply(Command::BeginTxn { producer, txn, now_ms: 1 }).unwrap();
        let encoder = BatchEncoder { is_transactional: true, ..by(1, 0, i32::from(commit)) };
        replica.append(encoder, &[Record::default()]).unwrap();
        replica.apply(Command::EndTxn { producer, txn, commit, now_ms: 1 }).unwrap();
        replica.sync();
        replica.disk.flip_bit(&path, replica.log.size_bytes() - 1).unwrap();
    }
    let (mut next, mut losses) =
        (Some(SalvageCursor { file: 1, ..Default::default() }), Vec::new());
    while let Some(at) = next {
        let step = replica.log.salvage(at).unwrap().unwrap();
        for command in step.commands {
            replica.apply(synod_base::Wire::from_bytes(command).unwrap()).unwrap();
        }
        losses.extend(step.loss);
        next = step.next;
    }
    assert_eq!(losses, [1, 3].map(|first| Loss::Records { first, last: first }));
    assert_eq!(replica.read(0, 1000), Ok(vec![Record { offset: 2, ..Record::default() }]));
}

#[test]
fn producers_that_follow_no_protocol_break_no_invariant() {
    let (mut rng, mut appended) = (Rng::with_seed(synod_features::seed(1)), 0);
    for _ in 0..60 {
        let mut replica = Replica::new();
        for step in 0..60 {
            let epoch = step / 20 + rng.i16(-1..2);
            let encoder = by(rng.i64(-1..2), epoch, [0, 0, 1, 2, -1, i32::MAX][rng.usize(..6)]);
            let encoder = BatchEncoder { is_transactional: rng.bool(), ..encoder };
            let (producer, txn) = (encoder.producer, step as u64 / 8 + rng.u64(..3));
            let before = replica.log.bounds();
            let result = replica.apply(match rng.u8(..8) {
                0 => Command::BeginTxn { producer, txn, now_ms: 1 },
                1 => Command::EndTxn { producer, txn, commit: rng.bool(), now_ms: 1 },
                2 => Command::DeleteBefore(rng.i64(-2..before.end + 2)),
                _ => Command::Append(append(encoder, &vec![Record::default(); rng.usize(1..3)])),
            });
            let after = replica.log.bounds();
            assert!(after.start >= before.start && after.stable >= before.stable);
            assert!(result.is_ok() || after.end == before.end);
            appended += after.end - before.end;
        }
    }
    assert!(appended > 500, "{appended}");
}

#[test]
fn a_consumer_that_had_read_lost_records_gets_all_new_ones() {
    let (mut replica, one) = (Replica::new(), [Record::default()]);
    replica.append(BatchEncoder::default(), &one).unwrap();
    for _ in 0..2 {
        replica.apply(Command::skip_lost_offsets(1)).unwrap();
    }
    replica.sync();
    replica.crash();
    assert_eq!(replica.read(500, 1000), Ok(Vec::new()));
    let offset = replica.append(BatchEncoder::default(), &one).unwrap();
    let new = Record { offset, ..Record::default() };
    assert_eq!(replica.read(500, 1), Ok(vec![new.clone()]));
    assert_eq!(replica.read(0, 1000), Ok(vec![Record::default(), new]));
}

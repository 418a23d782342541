//! A log with a damaged extent, and a log that does not continue the stored state.

use synod_base::{Entry, EntryKind, LogIndex, Term};
use synod_request::repair::{LogBounds, RepairCall, Reset};
use synod_storage::files::{BypassLimits, FileId, FileSet, Placement};
use synod_storage::wal::{LogRecord, Recovered, RecoveredGroup};

use super::*;
use crate::message::SnapshotChunk;

/// Its log ends with the unapplied records "a", "b" and "c". Returns the position of "b", which is lost.
fn with_lost_entry() -> (Fixture, LogStart) {
    let mut fixture = Fixture::with(create(TOPIC, ME));
    fixture.ask(append("stored")).unwrap();
    let (LogStart { index, term }, store) =
        (fixture.record().applied, fixture.host.storage.files.clone());
    let entries = Vec::from_iter((1..).zip(["a", "b", "c"]).map(|(count, record): (u64, _)| {
        let (index, payload) = (LogIndex(index.0 + count), record.to_owned().to_bytes());
        Entry { index, term, kind: EntryKind::Normal, payload }
    }));
    let mut files = FileSet::open(store.clone(), 1, &MemoryEngine::new()).unwrap().for_group(GROUP);
    files.buffer(1).push(0);
    files.write(true).unwrap();
    let predict = |all: &[Entry]| {
        vec![Placement { index: all[1].index, file: 1, position: 1, bytes: all[1].payload.clone() }]
    };
    files.set_predictor(index, Box::new(predict));
    let (wal, records) = (&mut fixture.wal, [LogRecord::Entries { group: GROUP, entries }]);
    wal.set_files(store);
    let limits = BypassLimits { min_extent_bytes: 1, min_sync_bytes: 1 };
    wal.write_extents(&mut records.iter(), limits).unwrap();
    wal.append(&records).unwrap();
    fixture.disk.flip_bit(&FileId { owner: 1, number: 1 }.path(), 2).unwrap();
    (fixture.restart(WITH_TOPICS).unwrap(), LogStart { index: LogIndex(index.0 + 2), term })
}

fn is_open(fixture: &mut Fixture) -> bool {
    match fixture.call(ME, Call::Repair { group: GROUP, call: RepairCall::Inspect }) {
        Some(Ok(Outcome::Answer(bytes))) => LogBounds::from_bytes(bytes).unwrap().is_open(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_replica_with_a_lost_entry_stays_closed_until_the_rest_of_its_log_is_given_up() {
    let mut fixture = with_lost_entry().0.restart(WITH_TOPICS).unwrap();
    assert!(!is_open(&mut fixture));
    let give_up = Call::Repair { group: GROUP, call: RepairCall::CommitLog };
    assert_eq!(fixture.call(ME, give_up), Some(Ok(Outcome::Done)));
    assert_eq!(fixture.ask(append("next")), Ok(2u64.to_bytes()));
    let mut fixture = fixture.restart(WITH_TOPICS).unwrap();
    assert_eq!(fixture.ask(LeaderCall::Read(1u64.to_bytes())).unwrap(), "a");
}

#[test]
fn only_a_snapshot_that_contains_or_replaces_a_lost_entry_is_installed() {
    for (entries_before, later_terms, kept) in [(1, 0, None), (0, 0, Some(1u64)), (1, 1, Some(0))] {
        let (mut fixture, lost) = with_lost_entry();
        let term = Term(lost.term.0 + later_terms);
        let chunk = SnapshotChunk {
            group: GROUP,
            transfer: 1,
            sequence: 0,
            term,
            applied: LogStart { index: LogIndex(lost.index.0 - entries_before), term },
            membership: fixture.record().membership,
            pairs: Vec::new(),
            is_last: true,
        };
        let mut frame = message::start_frame(Default::default(), 0);
        Message::TypedChunk { kind: Some(TOPIC), chunk }.put(&mut frame);
        fixture.host.on_frame(fixture.now, PEER, frame.into_bytes()).unwrap().unwrap();
        fixture.run(2);
        assert_eq!(is_open(&mut fixture), kept.is_some());
        let mut fixture = fixture.restart(WITH_TOPICS).unwrap();
        assert_eq!(fixture.ask(append("next")).ok(), kept.map(|count| count.to_bytes()));
    }
}

#[test]
fn a_state_that_is_older_or_newer_than_its_log_is_refused() {
    let mut fixture = Fixture::with(create(TOPIC, ME));
    fixture.ask(append("stored")).unwrap();
    let applied = fixture.record().applied;
    let check = |engine: &MemoryEngine, index| {
        let start = LogStart { index: LogIndex(index), ..applied };
        let groups = [(GROUP, RecoveredGroup { start, ..RecoveredGroup::default() })].into();
        let recovered = Recovered { groups, ..Recovered::default() };
        PartitionHost::check_logs(engine, &recovered).map_err(|error| error.to_string())
    };
    check(&fixture.engine, applied.index.0).unwrap();
    assert!(check(&fixture.engine, applied.index.0 + 1).unwrap_err().contains("older"));
    assert!(check(&fixture.engine, applied.index.0 - 1).unwrap_err().contains("newer"));
    assert!(check(&MemoryEngine::new(), applied.index.0).unwrap_err().contains("older"));
}

#[test]
fn the_loss_command_takes_the_place_of_the_entries_that_are_given_up() {
    const WITH_GAPS: &[Kind] = &[Kind {
        loss_command: Some(|_| "gap".to_owned().to_bytes()),
        ..Kind::new::<Topic>(TOPIC)
    }];
    let mut fixture = with_lost_entry().0.restart(WITH_GAPS).unwrap();
    let give_up = Call::Repair { group: GROUP, call: RepairCall::CommitLog };
    assert_eq!(fixture.call(ME, give_up), Some(Ok(Outcome::Done)));
    let mut fixture = fixture.restart(WITH_GAPS).unwrap();
    assert_eq!(fixture.ask(append("next")), Ok(3u64.to_bytes()));
    assert_eq!(fixture.ask(LeaderCall::Read(2u64.to_bytes())).unwrap(), "gap");
}

#[test]
fn a_topic_that_restarts_from_one_replica_skips_offsets() {
    let kind = PartitionKind::TOPIC;
    let mut fixture = Fixture::open(VirtualDisk::new(1), MemoryEngine::new(), 1, KINDS).unwrap();
    assert_eq!(fixture.call(ME, create(kind, ME)), Some(Ok(Outcome::Done)));
    fixture.run(5);
    let after = LogStart { index: LogIndex(1 << 36), term: Term(1 << 16) };
    let call = RepairCall::Reset(Reset { kind, protocol: Raft, after, first_commands: None });
    assert_eq!(fixture.call(ME, Call::Repair { group: GROUP, call }), Some(Ok(Outcome::Done)));
    let mut fixture = fixture.restart(KINDS).unwrap();
    let latest = synod_topic_log::Query::ListOffset { timestamp: -1, read_committed: false };
    let expected: Result<(i64, i64), CallError> = Ok((1_000_000_000, -1));
    assert_eq!(fixture.ask(LeaderCall::Read(latest.to_bytes())), Ok(expected.to_bytes()));
}

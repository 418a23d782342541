use std::sync::Arc;

use synod_base::disk::{Crash, Disk, VirtualDisk};
use synod_base::{ClusterId, Entry, EntryKind, GroupId, LogIndex, LogStart, NodeId, Term};

use super::{BypassLimits, DISPLACED_SUFFIX, LostEntries, Placement};
use crate::engine::{Engine, EngineError, MemoryEngine, WriteBatch};
use crate::files::{DIRECTORY, FileCursor, FileId, FileSet, FileStore};
use crate::wal::{LogRecord, Wal, WalIdentity, WalLimits};

const GROUP: GroupId = GroupId(2);
const FILE: FileId = FileId { owner: 1, number: 1 };

/// A partition that expects to append each payload, without its first and last byte.
struct Replica {
    disk: VirtualDisk,
    engine: MemoryEngine,
    wal: Wal,
    store: Arc<FileStore>,
    files: FileSet,
    recovered: Vec<String>,
    entries: Vec<Entry>,
    lost: Option<LostEntries>,
}

impl Replica {
    /// Entry 1 is applied, and whole in the WAL, as earlier releases wrote it. Entries 2 and 3 have extents.
    fn new() -> Self {
        let mut replica = Replica::open(VirtualDisk::new(1), MemoryEngine::new(), 0).unwrap();
        replica.log(1, 1, "<first>");
        replica.apply(1, "first");
        replica.log(2, 1, "<second>");
        replica.log(3, 1, "<third>");
        replica
    }

    fn open(disk: VirtualDisk, engine: MemoryEngine, stored: u64) -> Result<Self, EngineError> {
        let identity = WalIdentity { cluster: ClusterId(1), node: NodeId(1) };
        let (mut wal, mut all) =
            Wal::open(Arc::new(disk.clone()), "wal", identity, WalLimits::default()).unwrap();
        let store = FileStore::open(Arc::new(disk.clone()))?;
        let log = all.groups.entry(GROUP).or_default();
        let lost = store.read_extents(GROUP, log, &all.extents, LogIndex(stored))?;
        store.delete_unused_extents();
        wal.set_files(store.clone());
        let files = FileSet::open(store.clone(), 1, &engine)?.for_group(GROUP);
        let recovered =
            log.entries.iter().map(|own| own.payload.escape_ascii().to_string()).collect();
        Ok(Replica {
            disk,
            engine,
            wal,
            store,
            files,
            recovered,
            entries: log.entries.clone(),
            lost,
        })
    }

    fn restart(self, stored: u64) -> Result<Self, EngineError> {
        self.disk.crash(Crash::LoseUnsynced);
        Replica::open(self.disk, self.engine, stored)
    }

    fn log(&mut self, index: u64, term: u64, payload: &'static str) {
        let (index, term) = (LogIndex(index), Term(term));
        let entries = vec![Entry { index, term, kind: EntryKind::Normal, payload: payload.into() }];
        self.write(&[LogRecord::Entries { group: GROUP, entries }]);
    }

    fn write(&mut self, records: &[LogRecord]) {
        let limits = BypassLimits { min_extent_bytes: 1, min_sync_bytes: 1 };
        self.wal.write_extents(&mut records.iter(), limits).unwrap();
        self.wal.append(records).unwrap();
        self.wal.sync().unwrap();
    }

    fn apply(&mut self, index: u64, text: &str) {
        self.files.buffer(1).extend(text.bytes());
        self.files.write(true).unwrap();
        let length = self.store.files_of(1)[&1].length;
        let predict = move |entries: &[Entry]| {
            let mut end = length;
            Vec::from_iter(entries.iter().map(|entry| {
                let (position, bytes) = (end, entry.payload.slice(1..entry.payload.len() - 1));
                end += bytes.len() as u64;
                Placement { index: entry.index, file: 1, position, bytes }
            }))
        };
        self.files.set_predictor(LogIndex(index), Box::new(predict));
    }

    fn store(&mut self, index: u64) {
        let mut batch = WriteBatch::default();
        self.files
            .checkpoint(LogStart { index: LogIndex(index), term: Term(1) }, WriteBatch::default());
        self.files.flush(&mut batch).unwrap();
        self.engine.write(batch).unwrap();
        self.files.on_written();
        while self.store.needs_sync() {
            self.store.sync(&self.engine).unwrap();
        }
    }

    fn text(&self, path: &str) -> String {
        self.disk.read(path).unwrap().escape_ascii().to_string()
    }

    fn displaced_count(&self) -> usize {
        self.disk
            .list(DIRECTORY)
            .unwrap()
            .iter()
            .filter(|own| own.ends_with(DISPLACED_SUFFIX))
            .count()
    }
}

#[test]
fn extents_are_only_in_their_file_and_survive_restarts_before_the_engine_lists_it() {
    let mut replica = Replica::new();
    let wal = replica.text("wal/0000000000000001.wal");
    assert!(wal.contains("<first>") && !wal.contains("second") && !wal.contains("third"));
    for _ in 0..2 {
        replica = replica.restart(0).unwrap();
        assert_eq!(replica.recovered, ["<first>", "<second>", "<third>"]);
    }
    replica.apply(3, "firstsecondthird!");
    assert_eq!((&*replica.text(&FILE.path()), replica.displaced_count()), ("firstsecondthird!", 0));
}

#[test]
fn a_wrong_prediction_loses_no_entry_and_leaves_no_file() {
    let mut replica = Replica::new();
    replica.apply(3, "third and more");
    for _ in 0..2 {
        replica = replica.restart(0).unwrap();
        assert_eq!(replica.recovered, ["<first>", "<second>", "<third>"]);
    }
    assert_eq!(replica.displaced_count(), 2);
    let start = LogStart { index: LogIndex(2), term: Term(1) };
    replica.write(&[LogRecord::Start { group: GROUP, start }]);
    assert_eq!(replica.displaced_count(), 1);
    replica.store(3);
    assert_eq!(replica.displaced_count(), 0);
}

#[test]
fn an_entry_does_not_overwrite_the_extents_of_the_one_that_it_replaces() {
    let mut replica = Replica::new();
    replica.log(2, 2, "<other>");
    assert_eq!(replica.text(&FILE.path()), "firstsecondthird");
    assert_eq!(replica.restart(0).unwrap().recovered, ["<first>", "<other>"]);
}

#[test]
fn deleting_a_file_keeps_the_entries_that_the_engine_lacks() {
    let mut replica = Replica::new();
    replica.apply(2, "second");
    replica.files.remove(1);
    replica.store(2);
    assert_eq!((replica.disk.list(DIRECTORY).unwrap().len(), replica.displaced_count()), (1, 1));
    replica.disk.sync_dir(DIRECTORY).unwrap();
    assert_eq!(replica.restart(2).unwrap().recovered, ["<third>"]);
}

#[test]
fn a_snapshot_that_continues_the_file_and_the_log_do_not_overwrite_each_other() {
    let mut replica = Replica::new();
    replica.store.link_files(1, 2);
    let at = FileCursor { number: 1, before: replica.store.files_of(2)[&1] };
    replica.store.receive(2, at, b" and the received records").unwrap();
    replica.log(4, 1, "<fourth>");
    replica.store.sync(&replica.engine).unwrap();
    assert_eq!(replica.text(&FILE.path()), "first and the received records");
    assert_eq!(
        replica.restart(0).unwrap().recovered,
        ["<first>", "<second>", "<third>", "<fourth>"]
    );
}

#[test]
fn a_lost_extent_that_is_needed_is_reported() {
    let replica = Replica::new();
    replica.disk.remove(&FILE.path()).unwrap();
    replica.disk.sync_dir(DIRECTORY).unwrap();
    assert!(replica.restart(2).unwrap().lost.unwrap().reason.contains("entry 3"));
}

#[test]
fn an_entry_with_a_damaged_extent_stays_lost_when_it_is_logged_again() {
    let replica = Replica::new();
    let good = replica.disk.read(&FILE.path()).unwrap();
    replica.disk.flip_bit(&FILE.path(), 7).unwrap();
    let mut replica = replica.restart(0).unwrap();
    replica.write(&[LogRecord::Entries { group: GROUP, entries: replica.entries.clone() }]);
    let replica = replica.restart(0).unwrap();
    assert_eq!(replica.lost.as_ref().map(|lost| (lost.first.0, lost.last.0)), Some((2, 2)));
    // Unlike the host, this test opens the damaged replica, which deletes the file.
    drop(replica.disk.open(&FILE.path(), synod_base::disk::OpenMode::CreateNew));
    replica.disk.replace_at_rest(&FILE.path(), &good).unwrap();
    let replica = Replica::open(replica.disk, replica.engine, 0).unwrap();
    assert_eq!(replica.recovered, ["<first>", "<second>", "<third>"]);
}

#[test]
fn the_error_for_a_damaged_or_missing_extent_names_its_subdirectory() {
    const PATH: &str = "segments/01/0000000000000001-00001000";
    for is_missing in [false, true] {
        let mut replica = Replica::open(VirtualDisk::new(1), MemoryEngine::new(), 0).unwrap();
        replica.store.set_format(synod_base::FormatVersion::V5);
        replica.log(1, 1, "a");
        replica.files.buffer(0x1000).push(b'a');
        replica.files.write(true).unwrap();
        let predict = |all: &[Entry]| {
            let bytes = all[0].payload.clone();
            vec![Placement { index: all[0].index, file: 0x1000, position: 1, bytes }]
        };
        replica.files.set_predictor(LogIndex(1), Box::new(predict));
        replica.log(2, 1, "second");
        replica.disk.flip_bit(PATH, 2).unwrap();
        if is_missing {
            replica.disk.remove(PATH).unwrap();
            replica.disk.sync_dir("segments/01").unwrap();
        }
        let reason = replica.restart(0).unwrap().lost.unwrap().reason;
        assert!(reason.contains(PATH), "{reason}");
    }
}

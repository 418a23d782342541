use std::ops::ControlFlow;
use std::sync::Arc;

use synod_base::disk::{Crash, Disk, OpenMode, VirtualDisk};
use synod_base::{FormatVersion, LogIndex, LogStart};

use super::*;
use crate::engine::{Engine, EngineError, MemoryEngine, WriteBatch};

struct Replica {
    disk: VirtualDisk,
    engine: MemoryEngine,
    store: Arc<FileStore>,
    files: FileSet,
}

const FIRST: FileId = FileId { owner: 1, number: 1 };

impl Replica {
    fn open(disk: VirtualDisk, engine: MemoryEngine) -> Self {
        let store = FileStore::open(Arc::new(disk.clone())).unwrap();
        let files = FileSet::open(store.clone(), 1, &engine).unwrap();
        Replica { disk, engine, store, files }
    }

    fn with(contents: &[&str]) -> Self {
        let mut replica = Replica::open(VirtualDisk::new(1), MemoryEngine::new());
        for (number, text) in (1..).zip(contents) {
            replica.files.buffer(number).extend(text.bytes());
        }
        assert!(replica.checkpoint(true));
        replica
    }

    /// Whether the engine has it.
    fn checkpoint(&mut self, must_sync: bool) -> bool {
        self.files.write(must_sync).unwrap();
        let position = LogStart { index: LogIndex(1), ..LogStart::default() };
        self.files.checkpoint(position, WriteBatch::default());
        let mut batch = WriteBatch::default();
        let is_flushed = self.files.flush(&mut batch).is_some();
        self.engine.write(batch).unwrap();
        self.files.on_written();
        is_flushed
    }

    fn view(&self) -> FileView {
        FileView::new(self.store.clone(), 1, &self.engine).unwrap()
    }

    /// Returns the bytes that were sent.
    fn send_to(&self, other: &Replica) -> Result<String, EngineError> {
        other.store.link_files(1, 2);
        let (mut view, mut sent) = (self.view(), Vec::new());
        view.skipped = other.store.files_of(2);
        let mut next = view.seek(0);
        while let Some(at) = next {
            assert!(!other.store.finish_receiving(2, &self.engine)?);
            next = view.read(at, 2, &mut |key, bytes| {
                sent.extend_from_slice(bytes);
                other.store.receive(2, FileCursor::from_key(key).unwrap(), bytes).unwrap();
            })?;
        }
        assert!(other.store.finish_receiving(2, &self.engine)?);
        other.store.verify(&mut |_| ControlFlow::Continue(()))?;
        Ok(String::from_utf8(sent).unwrap())
    }
}

#[test]
fn the_engine_lists_only_bytes_that_survive_a_power_failure() {
    let mut replica = Replica::with(&["abc"]);
    replica.files.buffer(1).push(b'd');
    assert!(!replica.checkpoint(false));
    replica.store.sync(&replica.engine).unwrap();
    replica.files.buffer(1).push(b'e');
    replica.files.buffer(2).push(b'x');
    assert!(replica.checkpoint(false));
    replica.disk.crash(Crash::LoseUnsynced);
    let replica = Replica::open(replica.disk, replica.engine);
    assert_eq!(replica.send_to(&Replica::with(&[])).unwrap(), "abcd");
}

#[test]
fn a_transfer_skips_what_the_receiver_has_unless_it_differs() {
    let leader = Replica::with(&["abc", "defgh", "ij"]);
    assert_eq!(leader.send_to(&Replica::with(&["abc", "de"])).unwrap(), "fghij");
    assert_eq!(leader.send_to(&Replica::with(&["abX", "deX", "ij"])).unwrap(), "abcdefgh");
    assert!(leader.store.damage().is_none());
}

#[test]
fn a_corrupt_file_is_found_by_the_scrub_and_is_not_transferred() {
    let leader = Replica::with(&["abcdef"]);
    leader.disk.open(&FIRST.path(), OpenMode::Existing).unwrap().write_at(1, b"X").unwrap();
    assert!(matches!(leader.send_to(&Replica::with(&[])), Err(EngineError::Damaged(_))));
    assert!(leader.store.damage().is_some());
    assert!(leader.store.verify(&mut |_| ControlFlow::Continue(())).is_err());
}

#[test]
fn a_removed_file_stays_until_its_views_end() {
    let mut replica = Replica::with(&["abc"]);
    let view = replica.view();
    replica.files.remove(1);
    assert!(replica.checkpoint(false));
    replica.store.sync(&replica.engine).unwrap();
    replica.store.read(FIRST, 0, &mut [0; 3]).unwrap();
    drop(view);
    replica.store.sync(&replica.engine).unwrap();
    assert_eq!(replica.disk.list(DIRECTORY).unwrap(), [""; 0]);
}

#[test]
fn a_mark_survives_a_restart_and_ends_when_the_right_bytes_are_durable() {
    let replica = Replica::with(&["abc"]);
    replica.disk.flip_bit(&FIRST.path(), 1).unwrap();
    assert!(replica.store.verify(&mut |_| ControlFlow::Continue(())).is_err());
    replica.store.sync(&replica.engine).unwrap();
    replica.disk.crash(Crash::LoseUnsynced);
    let mut replica = Replica::open(replica.disk, replica.engine);
    let store = replica.store.clone();
    let range = (Contents::default(), store.damaged_files(1)[&1]);
    replica.files.buffer(1).push(b'd');
    assert!(replica.checkpoint(true));
    assert!(store.finish_repair(FIRST).is_err());
    let matches =
        ["", "abX", "abc"].map(|text| store.patch(FIRST, range, text.as_bytes()).unwrap());
    assert_eq!(matches, [false, false, true]);
    assert!(!store.finish_repair(FIRST).unwrap());
    store.sync(&replica.engine).unwrap();
    assert!(store.finish_repair(FIRST).unwrap() && store.damaged_files(1).is_empty());
    assert_eq!(replica.send_to(&Replica::with(&[])).unwrap(), "abcd");
}

#[test]
fn subdirectories_start_with_format_5_and_older_files_stay_usable() {
    let mut replica = Replica::with(&[]);
    let counts = |disk: &VirtualDisk| {
        [DIRECTORY, "segments/01"].map(|directory| disk.list(directory).unwrap_or_default().len())
    };
    for (format, last, expected) in
        [(FormatVersion::V4, 0x1000, [1, 0]), (FormatVersion::V5, 0x1001, [1, 1])]
    {
        replica.store.set_format(format);
        (0x1000..=last).for_each(|number| replica.files.buffer(number).push(b'a'));
        assert!(replica.checkpoint(true));
        replica.disk.crash(Crash::LoseUnsynced);
        replica = Replica::open(replica.disk, replica.engine);
        assert_eq!(counts(&replica.disk), expected);
    }
    assert_eq!(replica.send_to(&Replica::with(&[])).unwrap(), "aaa");

    replica.store.set_format(FormatVersion::V5);
    assert_eq!(replica.send_to(&replica).unwrap(), "");
    replica.disk.crash(Crash::LoseUnsynced);
    assert_eq!((counts(&replica.disk), replica.store.disk_bytes()), ([1, 3], 6));
    replica.store.discard(1);
    replica.store.discard(2);
    replica.store.sync(&replica.engine).unwrap();
    assert_eq!((counts(&replica.disk), replica.store.disk_bytes()), ([0, 0], 0));
}

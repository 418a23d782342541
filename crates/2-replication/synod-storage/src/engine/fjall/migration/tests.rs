//! Directories of the older formats, as power losses, full disks and rot leave them.

use std::fs;
use std::ops::ControlFlow;

use tempfile::TempDir;

use super::*;
use crate::engine::EngineRead;

const BLOCK: usize = 4096;
/// fjall's number for the tree that the history has to itself.
const HISTORY_TREE: u64 = 1;

/// A folder with some batches in its journal, none of them in a table.
struct Image {
    folder: TempDir,
    /// What the journal holds, without the zeros behind it.
    journal: Vec<u8>,
    /// Where each batch ends in it.
    ends: Vec<usize>,
}

fn value(batch: usize) -> Vec<u8> {
    // Noise: a value that can be packed would not fill blocks of its own.
    let mut rng = fastrand::Rng::with_seed(batch as u64);
    (0..3 * BLOCK + 100 * batch).map(|_| rng.u8(..)).collect()
}

fn write(engine: &FjallEngine, batch: usize) -> Result<(), EngineError> {
    let mut writes = WriteBatch::default();
    writes.put(Space::History, batch.to_be_bytes().to_vec(), value(batch));
    writes.put(Space::Meta, "newest", batch.to_be_bytes().to_vec());
    engine.write(writes)
}

/// How many batches there are: from the first on, each of them whole.
fn batches(engine: &FjallEngine) -> usize {
    let mut found: usize = 0;
    let mut visit = |key: &[u8], stored: &[u8]| {
        assert_eq!(key, found.to_be_bytes());
        assert!(stored == value(found));
        found += 1;
        ControlFlow::Continue(())
    };
    engine.scan(Space::History, &[], None, &mut visit).unwrap();
    let newest = engine.get(Space::Meta, b"newest").unwrap();
    assert_eq!(
        newest.as_deref(),
        found.checked_sub(1).map(usize::to_be_bytes).as_ref().map(|n| &n[..])
    );
    found
}

fn open(folder: &Path) -> Result<FjallEngine, EngineError> {
    FjallEngine::open(folder, FjallOptions::default())
}

/// A database as the released versions wrote it, and its tree of the history.
fn old_database(folder: &Path, count: usize) -> (Database, Keyspace) {
    let database = Database::builder(folder).open().unwrap();
    let [history, others, _] =
        OLD_TREES.map(|(name, _)| database.keyspace(name, KeyspaceCreateOptions::default).unwrap());
    for batch in 0..count {
        let mut writes = database.batch();
        writes.insert(&history, batch.to_be_bytes(), value(batch));
        writes.insert(&others, "\x01newest", batch.to_be_bytes());
        writes.commit().unwrap();
    }
    (database, history)
}

/// Without most of the preallocated zeros at its end, which take seconds to search.
fn read_journal(folder: &Path) -> Vec<u8> {
    let mut journal = fs::read(folder.join("0.jnl")).unwrap();
    while journal.ends_with(&[0; 2 * BLOCK]) {
        journal.truncate(journal.len() - BLOCK);
    }
    journal
}

fn image(count: usize) -> Image {
    let folder = tempfile::tempdir().unwrap();
    drop(old_database(folder.path(), count));
    let mut journal = read_journal(folder.path());
    let trailer = b"FJL\x03";
    let ends: Vec<usize> =
        (4..journal.len()).filter(|&end| journal[end - 4..end] == trailer[..]).collect();
    assert_eq!(ends.len(), count);
    journal.truncate(ends[count - 1]);
    Image { folder, journal, ends }
}

impl Image {
    /// The folder with this journal in its place.
    fn with(&self, journal: &[u8]) -> TempDir {
        let folder = self.with_journals(&[journal]);
        assert!(!folder.path().join("1.jnl").exists());
        folder
    }

    fn with_journals(&self, journals: &[&[u8]]) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        copy(self.folder.path(), folder.path());
        for (number, journal) in journals.iter().enumerate() {
            fs::write(folder.path().join(format!("{number}.jnl")), journal).unwrap();
        }
        folder
    }

    /// Batches that lie wholly before this byte.
    fn before(&self, byte: usize) -> usize {
        self.ends.iter().filter(|end| **end <= byte).count()
    }
}

/// All but the journal.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else if !path.ends_with("0.jnl") {
            fs::copy(&path, &target).unwrap();
        }
    }
}

/// It opens with exactly these batches, takes more, and has them when it is opened again.
fn goes_on_after(folder: &Path, expected: usize, what: &str) {
    let engine = open(folder).unwrap_or_else(|e| panic!("{what}: {e}"));
    assert_eq!(batches(&engine), expected, "{what}");
    write(&engine, expected).unwrap();
    drop(engine);
    assert_eq!(batches(&open(folder).unwrap()), expected + 1, "{what}");
}

#[test]
fn a_journal_is_written_byte_by_byte_as_it_is_read_here() {
    let lock = include_str!("../../../../../../../Cargo.lock");
    assert!(
        lock.contains("name = \"fjall\"\nversion = \"3.1.14\"\n"),
        "fjall has moved: compare what its journal writes with `journal.rs`, then name it here"
    );
    let folder = tempfile::tempdir().unwrap();
    let (database, history) = old_database(folder.path(), 0);
    let mut writes = database.batch();
    writes.insert(&history, "key", "value");
    writes.commit().unwrap();
    drop((history, database));
    let journal = read_journal(folder.path());
    let end = journal.iter().rposition(|byte| *byte != 0).unwrap() + 1;

    let mut item = vec![2, 0, 0];
    item.extend(HISTORY_TREE.to_le_bytes());
    item.extend(3_u16.to_le_bytes());
    item.extend([5_u32.to_le_bytes(); 2].concat());
    item.extend(b"keyvalue");
    let mut batch = vec![1];
    batch.extend(1_u32.to_le_bytes());
    let sequence_at = end - (8 + item.len() + 13);
    batch.extend(&journal[sequence_at..][..8]);
    batch.extend(&item);
    batch.push(3);
    batch.extend(xxhash_rust::xxh3::xxh3_64(&item).to_le_bytes());
    batch.extend(b"FJL\x03");
    assert_eq!(journal[end - batch.len()..end], batch);
}

#[test]
fn blocks_that_a_power_loss_left_unwritten_cost_the_batches_from_there_on_and_nothing_else() {
    let image = image(4);
    for block in 0..image.journal.len() / BLOCK {
        let mut journal = image.journal.clone();
        journal[block * BLOCK..][..BLOCK].fill(0);
        // The file is longer than what was written to it.
        journal.resize(journal.len() + 3 * BLOCK, 0);
        let folder = image.with(&journal);
        goes_on_after(folder.path(), image.before(block * BLOCK), &format!("block {block} lost"));
    }
    let mut journal = image.journal.clone();
    for block in [2, 5, 6, 9] {
        journal[block * BLOCK..][..BLOCK].fill(0);
    }
    goes_on_after(image.with(&journal).path(), image.before(2 * BLOCK), "several blocks lost");
}

#[test]
fn a_journal_that_ends_anywhere_costs_the_batch_that_is_not_whole() {
    let image = image(3);
    let torn = image.ends.iter().flat_map(|end| [end - 14, end - 1, *end, end + 5, end + 40]);
    for end in torn.chain([0, 1, 500, 7000]).filter(|end| *end <= image.journal.len()) {
        let folder = image.with(&image.journal[..end]);
        goes_on_after(folder.path(), image.before(end), &format!("cut at {end}"));
    }
}

#[test]
fn an_older_journal_that_is_damaged_is_an_error_and_left_as_it_is() {
    let image = image(6);
    let (older, newer) = image.journal.split_at(image.ends[3]);
    goes_on_after(image.with_journals(&[older, newer]).path(), 6, "two journals");
    let inside_a_value = image.ends[1] + 2 * BLOCK;
    // Without its first bytes a batch looks like the end; fjall would go on in the next journal.
    for (at, bytes) in [(inside_a_value, 64), (image.ends[1], 20), (image.ends[2] - 3, 1)] {
        let mut damaged = older.to_vec();
        damaged[at..at + bytes].fill(0);
        let folder = image.with_journals(&[&damaged, newer]);
        match open(folder.path()).map(|_| ()) {
            Err(EngineError::Damaged(why)) => assert!(why.contains("0.jnl is corrupt"), "{why}"),
            other => panic!("{at}: {other:?}"),
        }
        assert!(fs::read(folder.path().join("0.jnl")).unwrap() == damaged);
    }
}

#[test]
fn a_batch_that_a_full_disk_tore_is_cut_off_although_a_journal_was_begun_after_it() {
    let image = image(4);
    let torn = &image.journal[..image.ends[2] + 2 * BLOCK];
    goes_on_after(image.with_journals(&[torn, &[0; BLOCK]]).path(), 3, "begun after it");
}

#[test]
fn a_journal_that_lost_what_a_table_has_is_damage() {
    let folder = tempfile::tempdir().unwrap();
    let (database, history) = old_database(folder.path(), 4);
    history.rotate_memtable_and_wait().unwrap();
    drop((history, database));
    let path = folder.path().join("0.jnl");
    let journal = read_journal(folder.path());
    let first_end = journal.windows(4).position(|bytes| bytes == b"FJL\x03").unwrap() + 4;
    let rotten = |at: usize| {
        let mut journal = journal.clone();
        journal[at] ^= 1;
        journal
    };
    // The first batch's tag, a byte of its first item, and that of the last one.
    let last = journal.windows(4).rposition(|bytes| bytes == b"FJL\x03").unwrap() - 20;
    for harmed in [journal[..first_end].to_vec(), rotten(0), rotten(40), rotten(last)] {
        fs::write(&path, &harmed).unwrap();
        // The tail is cut off when it is looked at first, and lacks the second time, too.
        for _ in 0..2 {
            match open(folder.path()).map(|_| ()) {
                Err(EngineError::Damaged(why)) => {
                    assert!(why.contains("the tables contain batch"), "{why}")
                }
                other => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn a_migration_that_was_interrupted_before_or_after_the_switch_is_completed() {
    let image = image(3);
    for has_switched in [false, true] {
        let folder = image.with(&image.journal);
        super::copy(folder.path(), FjallOptions::default()).unwrap();
        match has_switched {
            true => replace_marker(&folder.path().join("version")).unwrap(),
            false => fs::remove_file(folder.path().join("coordination/current")).unwrap(),
        }
        goes_on_after(folder.path(), 3, "interrupted");
        assert!(!folder.path().join("keyspaces").exists() && !folder.path().join("0.jnl").exists());
    }
}

#[test]
fn an_old_database_without_its_version_file_is_not_deleted() {
    let Image { folder, .. } = image(1);
    fs::remove_file(folder.path().join("version")).unwrap();
    assert!(matches!(open(folder.path()), Err(EngineError::Damaged(_))));
    assert!(folder.path().join("0.jnl").exists());
}

#[test]
fn an_older_release_cannot_open_or_harm_a_migrated_directory() {
    let Image { folder, .. } = image(2);
    drop(open(folder.path()).unwrap());
    assert!(matches!(
        Database::builder(folder.path()).open(),
        Err(fjall::Error::InvalidVersion(_))
    ));
    goes_on_after(folder.path(), 2, "after the older release");
}

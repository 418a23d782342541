//! Incremental backups of a modelled partition: what they read and write, and retention beside them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use synod_base::{GroupId, LogStart, NodeId, Wire};
use synod_request::groups::StateChunk;
use synod_storage::files::{Contents, FileCursor};
use synod_tables::CapturedPartition;
use tempfile::TempDir;

use super::retention::Marker;
use crate::*;

#[derive(Clone, PartialEq, Default)]
struct State {
    rows: BTreeMap<Bytes, Bytes>,
    files: BTreeMap<u64, Vec<u8>>,
}

struct Fixture {
    state: State,
    folder: TempDir,
    key: Option<BackupKey>,
    /// Of segment files, since the last backup started.
    sent_bytes: Cell<usize>,
}

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::new().fill(&mut bytes);
    bytes
}

impl Fixture {
    /// With four files of 10,000 bytes.
    fn new(key: Option<BackupKey>) -> Self {
        let state =
            State { files: (1..=4).map(|n| (n, noise(10_000))).collect(), ..State::default() };
        Fixture { state, folder: TempDir::new().unwrap(), key, sent_bytes: Cell::new(0) }
    }

    fn location(&self) -> Location {
        Location::open(self.folder.path().to_str().unwrap()).unwrap().with_key(self.key.clone())
    }

    fn pairs(&self, what: ViewRead) -> Vec<(Bytes, Bytes)> {
        let rest = |at: FileCursor| {
            let bytes = &self.state.files[&at.number][at.before.length as usize..];
            self.sent_bytes.update(|sent| sent + bytes.len());
            (at.to_key(), Bytes::copy_from_slice(bytes))
        };
        let before = Contents::default();
        match what {
            ViewRead::Metadata => Vec::from_iter(self.state.files.iter().map(|(number, bytes)| {
                let key = [&b"\x04file"[..], &number.to_be_bytes()].concat();
                (key.into(), (*number, before.extended(bytes)).to_bytes())
            })),
            ViewRead::Data => self.state.rows.clone().into_iter().collect(),
            ViewRead::Files(all) => {
                all.into_iter().map(|number| rest(FileCursor { number, before })).collect()
            }
            ViewRead::Rest(from) => vec![rest(from)],
        }
    }

    fn answer(&self, request: ViewRequest) -> Download {
        let (group, position, mut manifest) =
            (GroupId(2), LogStart::default(), Manifest::default());
        manifest.capture.partitions.push(CapturedPartition {
            group,
            node: NodeId(1),
            position,
            bytes: 0,
        });
        let (mut encoder, start) = BlockEncoder::start(&manifest).unwrap();
        let mut file = vec![start];
        if let ViewRequest::Read { what, .. } = request {
            for pairs in self.pairs(what).iter().map(Wire::to_bytes) {
                file.push(encoder.record(&Record::Partition { group, pairs }).unwrap());
            }
        }
        file.push(encoder.finish().unwrap());
        let (sender, messages) = tokio::sync::mpsc::channel(1);
        sender.try_send(Ok(file.concat().into())).unwrap();
        Download::new(messages)
    }

    fn save_beside(&self, before_request: &dyn Fn(&ViewRequest)) -> Result<Listed, BackupError> {
        self.sent_bytes.set(0);
        let source = |request| {
            before_request(&request);
            self.answer(request)
        };
        self.location().save_incremental(&source, false, Trigger::Schedule, &mut |_, _| {})
    }

    /// Also checks that the backup has the state.
    fn save(&self) -> Listed {
        let saved = self.save_beside(&|_| {}).unwrap();
        assert!(self.read(&saved.path).unwrap() == self.state);
        saved
    }

    fn read(&self, path: &str) -> Result<State, BackupError> {
        let (mut reader, ..) = Location::open_backup_with(path, self.key.clone())?;
        let mut state = State::default();
        while let Some(record) = reader.next_record()? {
            let Record::Partition { pairs, .. } = record else { continue };
            for (key, value) in StateChunk::decode_pairs(pairs).unwrap() {
                if let Some(at) = FileCursor::from_key(&key) {
                    let file = state.files.entry(at.number).or_default();
                    assert_eq!(at.before, Contents::default().extended(file));
                    file.extend_from_slice(&value);
                } else if key[0] == 6 {
                    state.rows.insert(key, value);
                }
            }
        }
        Ok(state)
    }

    fn files(&self, directory: &str, extension: &str) -> Vec<PathBuf> {
        let all = fs::read_dir(self.folder.path().join(directory)).unwrap();
        let paths = all.map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|own| own == extension)).collect()
    }

    fn pieces(&self) -> Vec<PathBuf> {
        self.files("pieces", "piece")
    }

    /// It finds the unused pieces without the key.
    fn keep(&self, count: usize) -> Result<Collected, BackupError> {
        self.location().prune_all(count)?;
        self.location().with_key(None).delete_unused_pieces()
    }
}

#[test]
fn only_new_bytes_of_files_are_read_unless_their_history_differs() {
    let mut f = Fixture::new(None);
    let (first, old) = (f.save(), f.state.clone());
    assert!(f.save().bytes < 1000 && f.sent_bytes.get() == 0);
    f.state.files.get_mut(&4).unwrap().extend(noise(300));
    f.state.files.insert(5, noise(200));
    f.state.files.remove(&1);
    assert!(f.save().bytes < 2000 && f.sent_bytes.get() == 500);
    f.state.files.extend([(2, noise(9000)), (3, noise(10_000)), (4, noise(11_000))]);
    f.save();
    assert_eq!(f.sent_bytes.get(), 30_000 + 700);
    assert!(f.read(&first.path).unwrap() == old);
}

#[test]
fn a_new_row_rewrites_only_the_piece_that_it_falls_into() {
    let (mut f, value) = (Fixture::new(None), Bytes::from(vec![7; 100_000]));
    f.state.rows.extend((0..100).map(|n| (vec![6, n].into(), value.clone())));
    f.save();
    let count = f.pieces().len();
    f.state.rows.insert(vec![6, 0, 0].into(), "new".into());
    f.save();
    assert!(count > 3 && f.pieces().len() == count + 1, "{count}");
}

#[test]
fn retention_keeps_shared_pieces_and_frees_the_space_of_deleted_files() {
    let mut f = Fixture::new(Some(BackupKey([1; 32])));
    f.save();
    f.state.files.remove(&1);
    let second = f.save();
    assert_eq!(f.keep(1).unwrap(), Collected::Deleted { count: 0, bytes: 0 });
    assert!(f.read(&second.path).unwrap() == f.state);
    f.state.files.retain(|number, _| *number == 4);
    let third = f.save();
    assert!(matches!(f.keep(1), Ok(Collected::Deleted { count: 1, bytes: 40_000.. })));
    assert!(f.read(&third.path).unwrap() == f.state);
}

#[test]
fn retention_beside_a_backup_takes_neither_its_new_pieces_nor_those_of_its_deleted_base() {
    let mut f = Fixture::new(None);
    f.save();
    f.state.files.insert(5, noise(100));
    let saved = f.save_beside(&|request| {
        if !matches!(request, ViewRequest::Start { .. }) {
            assert_eq!(f.keep(0).unwrap(), Collected::Postponed);
        }
    });
    assert!(f.sent_bytes.get() == 100 && f.read(&saved.unwrap().path).unwrap() == f.state);
}

#[test]
fn an_abandoned_backup_is_cleaned_up_and_cannot_complete_afterwards() {
    let mut f = Fixture::new(None);
    let (first, old) = (f.save(), f.state.clone());
    f.state.files.insert(5, noise(100));
    let stalled = f.save_beside(&|request| {
        if let ViewRequest::Release(_) = request {
            let expired = f.folder.path().join(format!("{:024}-1.running", 0));
            fs::rename(&f.files("", "running")[0], expired).unwrap();
            assert!(matches!(f.keep(1), Ok(Collected::Deleted { count: 1, .. })));
        }
    });
    assert!(matches!(stalled, Err(BackupError::Unavailable(_))));
    assert_eq!(fs::read_dir(&f.folder).unwrap().count(), 2);
    assert!(f.read(&first.path).unwrap() == old);
}

#[test]
fn a_renewal_notices_that_a_wrong_clock_has_expired_the_marker() {
    let f = Fixture::new(None);
    let location = f.location();
    let mut marker = Marker::create(&*location.folder).unwrap();
    marker.renew_if_due(1 << 20).and_then(|()| marker.renew_if_due(2 << 20)).unwrap();
    assert_eq!(f.files("", "running").len(), 2);
    f.keep(1).unwrap();
    assert!(marker.renew_if_due(3 << 20).is_err());
    drop(marker);
    assert!(f.files("", "running").is_empty());
}

#[test]
fn any_damage_to_a_backup_file_is_detected_and_costs_no_piece() {
    for key in [None, Some(BackupKey([1; 32]))] {
        let f = Fixture::new(key);
        let path = f.save().path;
        let file = fs::read(&path).unwrap();
        for at in 0..file.len() {
            let mut flipped = file.clone();
            flipped[at] ^= 3;
            for bytes in [&file[..at], &flipped] {
                fs::remove_file(&path).and_then(|()| fs::write(&path, bytes)).unwrap();
                assert!(f.read(&path).is_err(), "byte {at}");
                assert!(at >= 50 || (f.keep(1).is_err() && f.pieces().len() == 1), "byte {at}");
            }
        }
    }
}

#[test]
fn a_damaged_or_missing_piece_is_named_and_the_next_backup_stores_it_again() {
    for key in [None, Some(BackupKey([1; 32]))] {
        let f = Fixture::new(key);
        let (path, piece) = (f.save().path, f.pieces().remove(0));
        let mut bytes = fs::read(&piece).unwrap();
        let is_readable = bytes.windows(16).any(|some| *some == f.state.files[&2][..16]);
        assert_eq!(is_readable, f.key.is_none());
        bytes[5000] ^= 1;
        fs::write(&piece, bytes).unwrap();
        assert!(
            matches!(f.read(&path), Err(BackupError::DamagedPiece(own)) if piece.ends_with(&own))
        );
        fs::remove_file(&piece).unwrap();
        let opened = Location::open_backup_with(&path, f.key.clone());
        assert!(matches!(opened, Err(BackupError::MissingPiece { count: 1, .. })));
        f.save();
    }
}

#[test]
fn backups_with_different_keys_share_nothing_and_open_only_with_their_own() {
    let mut f = Fixture::new(None);
    let paths = [None, Some(1), Some(2)].map(|byte| {
        f.key = byte.map(|byte| BackupKey([byte; 32]));
        f.save().path
    });
    assert_eq!(f.pieces().len(), 3);
    assert!(matches!(f.read(&paths[0]), Err(BackupError::NotEncrypted)));
    assert!(matches!(f.read(&paths[1]), Err(BackupError::WrongKey)));
    assert!(matches!(Location::open_backup(&paths[2]), Err(BackupError::NeedsKey)));
}

#[test]
fn retention_keeps_the_pieces_of_the_last_backup_of_each_key() {
    let mut f = Fixture::new(None);
    let keys = [Some(1), None, Some(2)].map(|byte| byte.map(|byte| BackupKey([byte; 32])));
    let saved = keys.map(|key| {
        f.key = key.clone();
        f.save();
        f.state.files.values_mut().for_each(|file| *file = noise(10_000));
        (key, f.save().path, f.state.clone())
    });
    // The last key also prunes the unencrypted backups.
    assert!(matches!(f.keep(1), Ok(Collected::Deleted { count: 2, .. })));
    f.key = saved[0].0.clone();
    assert!(matches!(f.keep(1), Ok(Collected::Deleted { count: 1, .. })));
    for (key, path, state) in saved {
        f.key = key;
        assert!(f.read(&path).unwrap() == state);
    }
}

#[test]
fn a_reader_that_wants_nothing_still_gets_all_metadata() {
    let mut f = Fixture::new(None);
    f.state.files.extend((5..=200).map(|number| (number, noise(1))));
    f.state.rows.insert(vec![6].into(), noise(5000).into());
    let (mut reader, mut spaces) = (Location::open_backup(&f.save().path).unwrap().0, Vec::new());
    while let Some(record) = reader.next_wanted(&|_| false).unwrap() {
        if let Record::Partition { pairs, .. } = record {
            spaces.extend(StateChunk::decode_pairs(pairs).unwrap().iter().map(|(key, _)| key[0]));
        }
    }
    assert_eq!(spaces, [4; 200]);
}

#[test]
fn the_last_backup_before_a_damaged_piece_outlives_all_that_share_the_piece() {
    let mut f = Fixture::new(Some(BackupKey([1; 32])));
    let (first, old, shared) = (f.save(), f.state.clone(), f.pieces());
    f.state.files.insert(5, noise(100));
    f.save();
    f.save();
    let piece = f.pieces().into_iter().find(|piece| !shared.contains(piece)).unwrap();
    let mut bytes = fs::read(&piece).unwrap();
    bytes[60] ^= 1;
    fs::write(&piece, bytes).unwrap();
    assert_eq!(f.location().prune_all(1).unwrap().damaged.len(), 2);
    assert!(f.read(&first.path).unwrap() == old);
    fs::remove_file(&piece).unwrap();
    f.save();
    assert_eq!(f.location().prune_all(1).unwrap().deleted.len(), 3);
}

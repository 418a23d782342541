//! Turns a volume into what a power loss may leave of it, from the records of `disk.c`.
//!
//! It assumes only that a sync of a file covers its contents and size, that a sync of a directory covers its
//! entries, and that the write of a sector and a rename within a directory are atomic.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use fastrand::Rng;

use super::cluster::remove;

/// What is lost of the changes that were not synced.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Loss {
    All,
    /// Creations, renames and removals stay.
    Contents,
    /// Writes stay.
    Entries,
    /// Each sector, size and change of an entry stays or not.
    Torn,
}

pub const LOSSES: [Loss; 4] = [Loss::All, Loss::Torn, Loss::Contents, Loss::Entries];

/// For each name, `f ID` or `d ID`. A symbolic link counts as a file that never changes.
type Entries = BTreeMap<String, String>;

pub fn id(path: &Path) -> String {
    let metadata = path.symlink_metadata().unwrap();
    let born = metadata.created().map_or(0, |at| at.duration_since(UNIX_EPOCH).unwrap().as_nanos());
    format!("{}-{born}", metadata.ino())
}

pub fn mark_durable(volume: &Path, state: &Path) {
    remove(state);
    fs::create_dir(state).unwrap();
    save_entries(volume, state, "dir");
}

pub fn lose(volume: &Path, state: &Path, loss: Loss, random: &mut Rng) {
    let root = id(volume);
    save_entries(volume, state, "now");
    remove(volume);
    Rebuild { state, loss, random }.directory(&root, volume);
    mark_durable(volume, state);
}

/// Does for a whole tree what `disk.c` does when a directory is synced.
fn save_entries(directory: &Path, state: &Path, extension: &str) {
    let mut lines = String::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), entry.file_name());
        let is_directory = entry.file_type().unwrap().is_dir();
        let (id, kind) = (id(&path), if is_directory { 'd' } else { 'f' });
        lines += &format!("{kind} {id} {}\n", name.display());
        if is_directory {
            save_entries(&path, state, extension);
        } else if state.join(&id).symlink_metadata().is_err() {
            fs::hard_link(path, state.join(id)).unwrap();
        }
    }
    fs::write(state.join(id(directory)).with_extension(extension), lines).unwrap();
}

struct Rebuild<'a> {
    state: &'a Path,
    loss: Loss,
    random: &'a mut Rng,
}

impl Rebuild<'_> {
    fn directory(&mut self, id: &str, path: &Path) {
        fs::create_dir(path).unwrap();
        let [old, new] = ["dir", "now"].map(|extension| self.entries(id, extension));
        let mut names = BTreeSet::from_iter(old.keys().chain(new.keys()));
        let inodes = |name: &String| [old.get(name), new.get(name)].into_iter().flatten();
        while let Some(first) = names.pop_first() {
            let stays =
                self.loss == Loss::Contents || self.loss == Loss::Torn && self.random.bool();
            // The two names of a rename share an inode, and stay or revert together.
            let mut related = vec![first];
            while let Some(name) = related.pop() {
                if old.get(name) != new.get(name) {
                    let shares =
                        |other: &&String| inodes(other).any(|a| inodes(name).any(|b| a == b));
                    related.extend(names.extract_if(.., shares));
                    if !stays {
                        println!("    the entry {} is reverted", path.join(name).display());
                    }
                }
                match if stays { &new } else { &old }.get(name).map(|inode| inode.split_at(2)) {
                    Some(("d ", id)) => self.directory(id, &path.join(name)),
                    Some((_, id)) => self.file(id, &path.join(name)),
                    None => {}
                }
            }
        }
    }

    /// A directory has no record if it was never synced, or is removed.
    fn entries(&self, id: &str, extension: &str) -> Entries {
        let lines = fs::read_to_string(self.state.join(id).with_extension(extension));
        let parse = |line: &str| {
            let (id, name) = line[2..].split_once(' ').unwrap();
            (name.to_owned(), line[..2 + id.len()].to_owned())
        };
        lines.unwrap_or_default().lines().map(parse).collect()
    }

    fn file(&mut self, id: &str, path: &Path) {
        fs::hard_link(self.state.join(id), path).unwrap();
        let records = self.state.join(id).with_extension("undo");
        if self.loss == Loss::Entries || !records.exists() {
            return;
        }
        let new = fs::read(path).unwrap();
        let mut contents = undo(new.clone(), &fs::read(&records).unwrap());
        if self.loss == Loss::Torn {
            let (least, most) = (contents.len().min(new.len()), contents.len().max(new.len()));
            let sizes = [least, most, self.random.usize(least..=most)];
            resize(&mut contents, self.random.choice(sizes).unwrap());
            for (sector, written) in contents.chunks_mut(SECTOR).zip(new.chunks(SECTOR)) {
                let length = if self.random.bool() { sector.len().min(written.len()) } else { 0 };
                sector[..length].copy_from_slice(&written[..length]);
            }
        }
        println!(
            "    {} loses writes, and has {} of {} bytes",
            path.display(),
            contents.len(),
            new.len()
        );
        fs::write(path, contents).unwrap();
        fs::remove_file(records).unwrap();
    }
}

/// An incomplete record is that of a write which never began.
fn undo(mut contents: Vec<u8>, mut records: &[u8]) -> Vec<u8> {
    let mut changes = Vec::new();
    while let Some(header) = records.split_off(..24) {
        let field = |index: usize| u64::from_ne_bytes(header.as_chunks().0[index]) as usize;
        let Some(old) = records.split_off(..field(2)) else { break };
        changes.push((field(0), field(1), old));
    }
    for (size, offset, old) in changes.into_iter().rev() {
        resize(&mut contents, size);
        contents[offset.min(size)..][..old.len()].copy_from_slice(old);
    }
    contents
}

/// `Vec::resize` is slow without optimization.
fn resize(bytes: &mut Vec<u8>, size: usize) {
    bytes.truncate(size);
    bytes.append(&mut vec![0; size - bytes.len()]);
}

const SECTOR: usize = 512;

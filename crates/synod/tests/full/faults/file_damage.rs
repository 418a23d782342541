//! The kinds of files that Synod writes, and the ways in which one can be damaged.

use std::fs;
use std::path::{Path, PathBuf};

use fastrand::Rng;

use super::disk::Disk;

/// The files of a data directory. `*` matches any text, and the first match decides.
pub const NODE_FILES: &[&str] = &[
    "engine/partitions/v*",
    "segments/*",
    "wal/*.wal",
    "engine/partitions/current",
    "engine/partitions/tables/*",
    "engine/partitions/blobs/*",
    "engine/coordination/v*",
    "engine/coordination/current",
    "engine/coordination/tables/*",
    "engine/coordination/blobs/*",
    "identity.toml",
    "directory-ids.toml",
    "*.copy",
    "wal/synced",
    "alerts.*",
    "wal/spare-*",
    "dump.rdb",
    "LOCK",
];

/// A member of a larger cluster also has these.
pub const MEMBER_FILES: &[&str] = &["peer-urls.txt"];

/// A node with `--secure` also has these.
pub const SECURE_FILES: &[&str] = &["pki/client/*", "pki/*"];

pub const BACKUP_FILES: &[&str] = &["*.backup", "pieces/*.piece"];

/// Files that are empty, or exist only during an operation, so that a trial cannot count on them.
/// The trials of power loss tear and drop them.
const TEMPORARY_FILES: &[&str] = &[
    "engine/lock",
    "jobs/*",
    "wal/part",
    "wal/label-*",
    "*.new",
    "*.tmp*",
    "segments/*.displaced",
];

/// The relative paths of a directory's files of one kind, newest last. Fails if any file is of no known kind.
pub fn files_of_kind(directory: &Path, kind: &str) -> Vec<PathBuf> {
    let kinds = [TEMPORARY_FILES, NODE_FILES, MEMBER_FILES, SECURE_FILES, BACKUP_FILES].concat();
    let mut files = files(directory);
    files.retain(|file| match kinds.iter().find(|own| matches(own, file.to_str().unwrap())) {
        Some(own) => *own == kind && directory.join(file).metadata().unwrap().len() > 0,
        None => panic!("no trial damages {file:?}; add its kind to {}", file!()),
    });
    files.sort_by_cached_key(|file| directory.join(file).metadata().unwrap().modified().unwrap());
    files
}

/// The relative paths of all files below a directory.
pub fn files(directory: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for name in fs::read_dir(directory).unwrap().map(|own| PathBuf::from(own.unwrap().file_name()))
    {
        match directory.join(&name) {
            // This link leads from a dedicated WAL directory back to the data directory.
            path if path.is_symlink() && name == Path::new("owner") => {}
            path if path.is_dir() => all.extend(files(&path).iter().map(|file| name.join(file))),
            _ => all.push(name),
        }
    }
    all.sort();
    all
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(prefix)
        .is_some_and(|text| (0..=text.len()).any(|at| matches(rest, &text[at..])))
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Damage {
    FlippedBit,
    Truncation,
    Removal,
    OlderCopy,
    ReadError,
}

pub const DAMAGES: [Damage; 5] =
    [Damage::FlippedBit, Damage::Truncation, Damage::Removal, Damage::OlderCopy, Damage::ReadError];

impl Damage {
    /// Returns the wrapper for the processes that read the file.
    pub fn apply(self, volume: &Path, file: &Path, older: &Path, random: &mut Rng) -> Vec<String> {
        let mut bytes = fs::read(file).unwrap();
        // Some files are allocated in advance, and end in zeros. Headers and trailers are small targets.
        let blocks = bytes.chunks(512).rposition(|block| *block != [0; 512]).unwrap_or(0) + 1;
        let used = bytes.len().min(512 * blocks);
        let ranges = [0..used, 0..used, 0..used.min(64), used.saturating_sub(1024)..used];
        let range = random.choice(ranges).unwrap();
        let offset = random.usize(range);
        println!(
            "{}: byte {offset} of {used}; the older copy is {}",
            file.display(),
            older.display()
        );
        match self {
            Damage::FlippedBit => {
                bytes[offset] ^= 1 << random.u8(..8);
                fs::write(file, bytes).unwrap();
            }
            Damage::Truncation => fs::write(file, &bytes[..offset]).unwrap(),
            Damage::Removal => fs::remove_file(file).unwrap(),
            Damage::OlderCopy => fs::write(file, fs::read(older).unwrap()).unwrap(),
            Damage::ReadError => {
                let disk = Disk::new(volume);
                disk.make_unreadable(file, offset);
                return disk.wrapper();
            }
        }
        Vec::new()
    }
}

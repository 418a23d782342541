//! Checks the trees' lists of files before `lsm-tree` acts on them. Nothing is written here.
//!
//! `lsm-tree` does not verify a list, starts an empty tree if there is none, and deletes every file that is
//! not listed. It also allocates memory by counts in those files before it has verified them.
//!
//! ```text
//! current   N u64 | XXH3-128 of the file vN | 0
//! any other sections | contents | "SFA!" 1 0 | XXH3-128 of contents | their position u64 | length u64
//! contents  "TOC!" | count u32 | per section: position u64 | length u64 | name bytes u16 | name
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::error::from_file;
use super::{COORDINATION, PARTITIONS};
use crate::engine::EngineError;

/// Both trees are created before either gets data, so only an engine without data may lack a list.
pub(super) fn check(engine: &Path) -> Result<(), EngineError> {
    let (trees, mut has_data) = ([COORDINATION, PARTITIONS].map(|name| engine.join(name)), false);
    for directory in trees.iter().flat_map(|tree| [tree.join("tables"), tree.join("blobs")]) {
        has_data |= highest_number(&directory, "")?.is_some();
    }
    for tree in &trees {
        if has_data || at(&tree.join("current"), Path::try_exists)? {
            check_tree(tree)?;
        }
    }
    Ok(())
}

/// The files that a tree lists, with the checksums of their contents.
pub(super) fn listed_files(tree: &Path) -> Result<Vec<(PathBuf, u128)>, EngineError> {
    let FileList { tables, blobs } = read_list(tree)?;
    let all = [("tables", tables), ("blobs", blobs)].into_iter().flat_map(|(directory, files)| {
        files.into_iter().map(move |(id, sum)| (tree.join(format!("{directory}/{id}")), sum))
    });
    Ok(all.collect())
}

fn check_tree(tree: &Path) -> Result<(), EngineError> {
    let FileList { tables, blobs } = read_list(tree)?;
    let blobs = BTreeSet::from_iter(blobs.into_keys());
    for id in &blobs {
        at(&tree.join(format!("blobs/{id}")), Sections::open)?;
    }
    for id in tables.keys() {
        at(&tree.join(format!("tables/{id}")), |path| check_table(path, &blobs))?;
    }
    Ok(())
}

/// Checksums by file number.
#[derive(Default)]
struct FileList {
    tables: BTreeMap<u64, u128>,
    blobs: BTreeMap<u64, u128>,
}

fn read_list(tree: &Path) -> Result<FileList, EngineError> {
    let (current, newest) = (tree.join("current"), highest_number(tree, "v")?);
    let (number, checksum) = at(&current, |path| {
        let input = &mut &fs::read(path)?[..];
        let (number, checksum) = (take_u64(input)?, u128::from_le_bytes(take(input)?));
        // A crash leaves at most the next list.
        require(newest <= Some(number.saturating_add(1)), "it does not name the newest list")?;
        Ok((number, checksum))
    })?;
    let list = at(&tree.join(format!("v{number}")), |path| {
        require(xxh3_128(&fs::read(path)?) == checksum, "it does not match its checksum")?;
        decode_list(&Sections::open(path)?)
    });
    list.map_err(|error| match error {
        EngineError::Damaged(what) => EngineError::Damaged(format!(
            "{what}, unless {}, which refers to it, is corrupt or outdated",
            current.display()
        )),
        other => other,
    })
}

fn decode_list(sections: &Sections) -> io::Result<FileList> {
    let mut list = FileList::default();
    let take_file = |input: &mut &[u8]| -> io::Result<(u64, u128)> {
        let (id, [_checksum_type]) = (take_u64(input)?, take(input)?);
        Ok((id, u128::from_le_bytes(take(input)?)))
    };
    let input = &mut &sections.read("tables")?[..];
    for _level in 0..u8::from_le_bytes(take(input)?) {
        for _run in 0..u8::from_le_bytes(take(input)?) {
            for _ in 0..u32::from_le_bytes(take(input)?) {
                let ((id, checksum), _seqno) = (take_file(input)?, take_u64(input)?);
                list.tables.insert(id, checksum);
            }
        }
    }
    let input = &mut &sections.read("blob_files")?[..];
    for _ in 0..u32::from_le_bytes(take(input)?) {
        list.blobs.extend([take_file(input)?]);
    }
    Ok(list)
}

/// Its links to blob files have no checksum of their own.
fn check_table(path: &Path, blobs: &BTreeSet<u64>) -> io::Result<()> {
    let links = Sections::open(path)?.read("linked_blob_files")?;
    let Some((count, links)) = links.split_first_chunk() else { return Ok(()) };
    let mut links = links.chunks(LINK_BYTES);
    let is_valid = links.len() == u32::from_le_bytes(*count) as usize
        && links.all(|mut link| take_u64(&mut link).is_ok_and(|id| blobs.contains(&id)));
    require(is_valid, "its links to blob files are corrupt")
}

/// A file whose table of contents is verified.
struct Sections {
    file: File,
    /// Position and length by name.
    ranges: BTreeMap<Vec<u8>, (u64, u64)>,
}

impl Sections {
    fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let end = file.metadata()?.len().saturating_sub(TRAILER_BYTES);
        let trailer = &mut &read_at(&file, end, TRAILER_BYTES)?[..];
        require(take::<6>(trailer)? == *b"SFA!\x01\0", "its end is missing or corrupt")?;
        let (checksum, start) = (u128::from_le_bytes(take(trailer)?), take_u64(trailer)?);
        let length = end.saturating_sub(start).min(MAX_CONTENTS_BYTES);
        let input = &mut &read_at(&file, start, length)?[..];
        require(xxh3_128(input) == checksum, "its table of contents is corrupt")?;
        let (_magic, mut ranges) = (take::<4>(input)?, BTreeMap::new());
        for _ in 0..u32::from_le_bytes(take(input)?) {
            let range = (take_u64(input)?, take_u64(input)?);
            let mut name = vec![0; u16::from_le_bytes(take(input)?).into()];
            input.read_exact(&mut name)?;
            ranges.insert(name, range);
        }
        Ok(Sections { file, ranges })
    }

    /// Empty if there is no such section.
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let (position, length) = self.ranges.get(name.as_bytes()).copied().unwrap_or_default();
        read_at(&self.file, position, length)
    }
}

/// Of the names that are `prefix` and a number. The directory need not exist.
fn highest_number(directory: &Path, prefix: &str) -> Result<Option<u64>, EngineError> {
    let number = |name: &str| name.strip_prefix(prefix)?.parse::<u64>().ok();
    at(directory, |path| match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        files => files?.try_fold(None, |highest: Option<u64>, file| {
            Ok(highest.max(file?.file_name().to_str().and_then(number)))
        }),
    })
}

/// Adds the path to an error.
fn at<T>(path: &Path, read: impl FnOnce(&Path) -> io::Result<T>) -> Result<T, EngineError> {
    read(path).map_err(|error| from_file(path, &error))
}

fn read_at(file: &File, position: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, position).map(|()| bytes)
}

fn take<const N: usize>(input: &mut &[u8]) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map(|()| bytes)
}

fn take_u64(input: &mut &[u8]) -> io::Result<u64> {
    take(input).map(u64::from_le_bytes)
}

fn require(holds: bool, otherwise: &str) -> io::Result<()> {
    if holds { Ok(()) } else { Err(io::Error::new(ErrorKind::InvalidData, otherwise)) }
}

const TRAILER_BYTES: u64 = 38;
/// A file has about ten sections.
const MAX_CONTENTS_BYTES: u64 = 64 * 1024;
/// The number of a blob file and three counters.
const LINK_BYTES: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, FjallEngine, FjallOptions, Space, WriteBatch};

    fn write(folder: &Path, value_bytes: usize) {
        let mut batch = WriteBatch::default();
        batch.put(Space::Data, value_bytes.to_string(), vec![7; value_bytes]);
        FjallEngine::open(folder, FjallOptions::default()).unwrap().write(batch).unwrap();
    }

    /// A compaction may follow the last flush, so the number varies.
    fn list_name(folder: &Path) -> String {
        format!("v{}", highest_number(&folder.join(PARTITIONS), "v").unwrap().unwrap())
    }

    fn names(path: &Path) -> BTreeSet<PathBuf> {
        let files = fs::read_dir(path).into_iter().flatten();
        files.flat_map(|file| names(&file.unwrap().path())).chain([path.into()]).collect()
    }

    fn assert_refused(folder: &Path, name: &str) {
        let before = names(folder);
        let error = FjallEngine::open(folder, FjallOptions::default()).err();
        let is_named = matches!(&error, Some(EngineError::Damaged(why)) if why.contains(name));
        assert!(is_named, "{name}: {error:?}");
        assert_eq!(names(folder), before);
    }

    #[test]
    fn damage_to_what_a_start_trusts_is_refused_by_name_and_costs_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        write(folder, 2 << 20);
        let list = list_name(folder);
        for name in ["current", list.as_str(), "tables/0", "blobs/0"] {
            let name = format!("partitions/{name}");
            let path = folder.join(&name);
            let good = fs::read(&path).unwrap();
            let offsets = match Sections::open(&path).map(|own| own.ranges) {
                Err(_) => Vec::from_iter(0..24),
                Ok(_) if name.ends_with(list.as_str()) => Vec::from_iter(0..good.len() as u64),
                Ok(ranges) => {
                    let (meta, length) = ranges[&b"meta"[..]];
                    let links = ranges.get(&b"linked_blob_files"[..]);
                    let links = links.into_iter().flat_map(|own| own.0..own.0 + 12);
                    links.chain([meta + 50]).chain(meta + length..good.len() as u64 - 8).collect()
                }
            };
            let file = File::options().write(true).open(&path).unwrap();
            for offset in offsets {
                file.write_at(&[good[offset as usize] ^ 0x80], offset).unwrap();
                assert_refused(folder, &name);
                file.write_at(&[good[offset as usize]], offset).unwrap();
            }
            for length in [good.len() as u64 / 2, 0] {
                file.set_len(length).unwrap();
                assert_refused(folder, &name);
            }
            fs::remove_file(&path).unwrap();
            assert_refused(folder, &name);
            fs::write(&path, good).unwrap();
        }
        write(folder, 1);
        fs::remove_dir_all(folder.join(COORDINATION)).unwrap();
        assert_refused(folder, COORDINATION);
    }

    #[test]
    fn the_previous_list_deletes_only_the_files_of_an_interrupted_flush() {
        for is_interrupted in [false, true] {
            let folder = tempfile::tempdir().unwrap();
            let (folder, tree) = (folder.path(), folder.path().join(PARTITIONS));
            let reopen = || drop(FjallEngine::open(folder, FjallOptions::default()).unwrap());
            reopen();
            let empty = fs::read(tree.join(list_name(folder))).unwrap();
            write(folder, 1);
            let flushed = listed_files(&tree).unwrap();
            let previous = highest_number(&tree, "v").unwrap().unwrap() - 1;
            let mut current = previous.to_le_bytes().to_vec();
            current.extend(xxh3_128(&empty).to_le_bytes());
            current.push(0);
            fs::write(tree.join(format!("v{previous}")), empty).unwrap();
            fs::write(tree.join("current"), &current).unwrap();
            if is_interrupted {
                fs::write(tree.join("current.copy"), &current).unwrap();
            }
            reopen();
            assert_eq!(listed_files(&tree).unwrap().is_empty(), is_interrupted);
            assert_ne!(flushed[0].0.exists(), is_interrupted);
        }
    }

    #[test]
    fn an_older_list_does_not_delete_the_newer_files() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), 1);
        let list = list_name(folder.path());
        let paths =
            ["current", list.as_str()].map(|name| folder.path().join(PARTITIONS).join(name));
        let older = paths.map(|path| (fs::read(&path).unwrap(), path));
        (2..4).for_each(|bytes| write(folder.path(), bytes));
        for (bytes, path) in older {
            fs::write(path, bytes).unwrap();
            assert_refused(folder.path(), "partitions/current");
        }
    }
}

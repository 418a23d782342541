//! A copy of a tree's `current`, which shows that the list of files that it names was completed.
//!
//! Older copies of `current` and its list look like an interrupted flush, whose files a start deletes. The
//! copy is not synced, and counts only if it has the checksum of the next list, so damage to it is harmless.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use xxhash_rust::xxh3::xxh3_128;

use super::error::from_io;
use super::file_list::listed_files;
use super::sync_directory;
use crate::engine::EngineError;

/// Overwrites it in place, which needs no free space.
pub(super) fn update(tree: &Path) -> io::Result<()> {
    let current = fs::read(tree.join("current"))?;
    let mut copy =
        File::options().write(true).create(true).truncate(false).open(tree.join(NAME))?;
    copy.write_all(&current)
}

/// Replaces an intact `current` if the copy names the next list. That list and its files were synced before
/// any `current` named it.
pub(super) fn restore_if_newer(tree: &Path) -> Result<(), EngineError> {
    let copy = tree.join(NAME);
    // `file_list::check` reports damage to `current` and its list.
    let is_newer =
        next_current(tree).is_some_and(|next| fs::read(&copy).is_ok_and(|own| own == next));
    if !is_newer || listed_files(tree).is_err() {
        return Ok(());
    }
    File::open(&copy).and_then(|file| file.sync_all()).map_err(from_io)?;
    fs::rename(&copy, tree.join("current")).map_err(from_io)?;
    sync_directory(tree)
}

/// What `current` would contain for the next list, if there is one.
fn next_current(tree: &Path) -> Option<Vec<u8>> {
    let current = fs::read(tree.join("current")).ok()?;
    let number = u64::from_le_bytes(*current.first_chunk::<8>()?).checked_add(1)?;
    let checksum = xxh3_128(&fs::read(tree.join(format!("v{number}"))).ok()?);
    Some(number.to_le_bytes().into_iter().chain(checksum.to_le_bytes()).chain([0]).collect())
}

pub(super) const NAME: &str = "current.copy";

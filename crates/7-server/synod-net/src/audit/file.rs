//! Appends to the audit file, and keeps one predecessor. The file is never read.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

/// Opens the file each time, so that other programs can move it away.
pub(super) fn append(path: &Path, text: &str) -> io::Result<()> {
    // A link or a device, such as /dev/stdout, must not be renamed.
    let full =
        fs::symlink_metadata(path).ok().filter(|own| own.is_file() && own.len() >= MAX_FILE_BYTES);
    if full.is_some() {
        fs::rename(path, rotated_path(path))?;
    }
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    if let Some(full) = full {
        // A collector that could read the full file must be able to read the next one.
        fchown(&file, None, Some(full.gid()))?;
        file.set_permissions(full.permissions())?;
    }
    let before = file.metadata()?;
    let written = file.write_all(text.as_bytes());
    if written.is_err() && before.is_file() {
        // Part of a line would make the next one unreadable.
        file.set_len(before.len())?;
    }
    written
}

/// The name that the file gets when it is full.
pub fn rotated_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".1");
    name.into()
}

pub(super) const MAX_FILE_BYTES: u64 = 64 * 1024 * 1024;

//! Appends to the audit file, and keeps one predecessor. The file is never read.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Opens the file each time, so that other programs can move it away.
pub(super) fn append(path: &Path, text: &str) -> io::Result<()> {
    // A link or a device, such as /dev/stdout, must not be renamed.
    if fs::symlink_metadata(path).is_ok_and(|file| file.is_file() && file.len() >= MAX_FILE_BYTES) {
        fs::rename(path, rotated_path(path))?;
    }
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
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

//! Writes a new blob file to the disk in steps, while the tree is still filling it.
//!
//! The tree syncs a file once, at its end. That would hold up the WAL's syncs for up to 100 ms.

use std::fs::{File, read_dir};
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::{Builder, scope};
use std::time::Duration;

/// Runs `job`, and meanwhile syncs the newest file of `directory` repeatedly. Errors are left to the job's
/// own sync: Linux reports them for every open descriptor. Other systems may not, so there nothing is done.
pub(super) fn with_writeback<T>(directory: &Path, job: impl FnOnce() -> T) -> T {
    scope(|scope| {
        let (_running, ended) = channel::<()>();
        let write_back = move || {
            let mut file = None;
            while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                file = file.or_else(|| newest_file(directory));
                drop(file.as_ref().map(File::sync_data));
            }
        };
        if cfg!(target_os = "linux") {
            drop(Builder::new().name("engine-sync".into()).spawn_scoped(scope, write_back));
        }
        job()
    })
}

fn newest_file(directory: &Path) -> Option<File> {
    let names = read_dir(directory).ok()?.flatten().map(|entry| entry.file_name());
    let newest: u64 = names.filter_map(|name| name.to_str()?.parse().ok()).max()?;
    File::open(directory.join(newest.to_string())).ok()
}

const INTERVAL: Duration = Duration::from_millis(4);

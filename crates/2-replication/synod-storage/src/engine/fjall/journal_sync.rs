//! Writes fjall's journal to disk in small steps, in the background.
//!
//! fjall holds its write lock while it syncs the journal. If tens of megabytes were unsynced then, the event
//! loop would wait for all of them.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};

use super::journal;

/// Its thread ends when this is dropped.
pub(super) struct JournalSync {
    sender: SyncSender<()>,
    has_failed: Arc<AtomicBool>,
}

impl JournalSync {
    pub(super) fn start(folder: PathBuf) -> io::Result<Self> {
        let (sender, requests) = sync_channel(1);
        let has_failed = Arc::new(AtomicBool::new(false));
        let report = has_failed.clone();
        let run = move || {
            for () in requests {
                report.fetch_or(sync_newest(&folder).is_err(), Ordering::Relaxed);
            }
        };
        std::thread::Builder::new().name("journal-sync".into()).spawn(run)?;
        Ok(JournalSync { sender, has_failed })
    }

    /// Whether a sync has failed since the last call. Linux reports a failed write to every descriptor that
    /// was open, so a sync by fjall then returns the error.
    pub(super) fn take_failure(&self) -> bool {
        self.has_failed.swap(false, Ordering::Relaxed)
    }

    /// Does not wait.
    pub(super) fn request(&self) {
        // On other systems, this sync could hide a write error from fjall.
        // If the channel is full, a sync is already pending.
        if cfg!(target_os = "linux") {
            _ = self.sender.try_send(());
        }
    }
}

fn sync_newest(folder: &Path) -> io::Result<()> {
    journal::list(folder)?.last().map_or(Ok(()), |(_, path)| File::open(path)?.sync_data())
}

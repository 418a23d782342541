//! What a node keeps of alerts over a restart. Settings and members are among it, because a node that starts
//! without a majority may answer no read at all.
//!
//! Two files are written in turn, so a torn write leaves the one before. Both take their room ahead and are
//! written in place, so that works on a full disk, unless its file system copies on write.
//!
//! ```text
//! crc32c of the JSON u32, little-endian | JSON: [count of writes, node id, Kept] | zeros
//! ```

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use synod_alerts::{NotificationLog, Settings};
use synod_base::NodeId;
use synod_base::checksum::crc32c;
use synod_client::background::LoopStatus;

use super::peers::Peer;

#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SavedState {
    pub settings: Settings,
    pub members: Vec<Peer>,
    pub ledger: NotificationLog,
}

/// The two files.
pub(super) struct StateFile {
    folder: PathBuf,
    node: NodeId,
    writes: u64,
    on_disk: SavedState,
    status: LoopStatus,
}

impl StateFile {
    pub fn new(folder: &Path, node: NodeId) -> StateFile {
        let folder = folder.to_owned();
        StateFile {
            folder,
            node,
            writes: 0,
            on_disk: SavedState::default(),
            status: LoopStatus::new("alert-state"),
        }
    }

    pub fn has_files(&self) -> bool {
        (0..2).any(|write| self.path(write).exists())
    }

    /// What was last kept. If that is lost, the store and the peers have it.
    pub fn load(&mut self) -> SavedState {
        let whole = (0..2).filter_map(|write| self.read(write));
        (self.writes, self.on_disk) = whole.max_by_key(|(writes, _)| *writes).unwrap_or_default();
        self.on_disk.clone()
    }

    /// Writes it if it is new. A failure stops no alert, and the next call tries again.
    pub fn save(&mut self, kept: SavedState) {
        if kept == self.on_disk {
            return self.status.succeed();
        }
        let _attempt = self.status.attempt();
        match self.write(self.writes + 1, &kept) {
            Ok(()) => {
                (self.writes, self.on_disk) = (self.writes + 1, kept);
                self.status.succeed();
            }
            Err(error) => self.status.fail_now(format!(
                "cannot save the alert state, so a restart may lose it: {error}"
            )),
        }
    }

    fn read(&self, write: u64) -> Option<(u64, SavedState)> {
        let bytes = fs::read(self.path(write)).ok()?;
        let (crc, rest) = bytes.split_first_chunk()?;
        let json = rest.split(|byte| *byte == 0).next()?;
        let (writes, node, kept) = serde_json::from_slice(json).ok()?;
        (crc32c(json).to_le_bytes() == *crc && NodeId(node) == self.node).then_some((writes, kept))
    }

    fn write(&self, write: u64, kept: &SavedState) -> io::Result<()> {
        let json = super::json(&(write, self.node.0, kept));
        let file = self.open(write)?;
        file.write_all_at(&[&crc32c(&json).to_le_bytes()[..], &json, &[0]].concat(), 0)?;
        file.sync_data()?;
        for either in 0..2 {
            // Where there is no more room, what was taken before must do.
            drop(
                self.preallocate(
                    either,
                    (json.len() as u64 * 2).next_multiple_of(PREALLOCATED_BYTES),
                ),
            );
        }
        if write <= 2 { fs::File::open(&self.folder)?.sync_all() } else { Ok(()) }
    }

    fn preallocate(&self, write: u64, bytes: u64) -> io::Result<()> {
        let file = self.open(write)?;
        let end = file.metadata()?.len();
        file.write_all_at(&vec![0; bytes.saturating_sub(end) as usize], end)
    }

    /// The webhook's secrets are in it.
    fn open(&self, write: u64) -> io::Result<fs::File> {
        let path = self.path(write);
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)
    }

    fn path(&self, write: u64) -> PathBuf {
        self.folder.join(format!("alerts.{}", write % 2))
    }
}

/// Some hundred alerts.
const PREALLOCATED_BYTES: u64 = 128 * 1024;

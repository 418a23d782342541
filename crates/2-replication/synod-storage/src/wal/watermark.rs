//! The file `synced`, which has the number of the newest durable frame.
//!
//! A log that has lost its end looks like one that was never longer: the newest segment may be removed,
//! truncated or replaced by an older copy. The watermark is written after each sync of the log, and is itself
//! synced only once per segment. So it is a lower bound, and one that is missing or invalid proves nothing.

use std::io::{self, ErrorKind};

use synod_base::checksum::crc32c_append;
use synod_base::disk::OpenMode;

use super::error::{WalError, is_no_space};
use super::folder::Folder;
use super::{Wal, WalIdentity};

#[derive(Clone, Copy)]
pub(super) struct Watermark {
    pub segment: u64,
    pub frame: u64,
}

impl Watermark {
    pub fn read(folder: &Folder, identity: WalIdentity) -> Option<Self> {
        let mut bytes = [0; 20];
        let file = folder.disk.open(&folder.path(NAME), OpenMode::Existing).ok()?;
        file.read_at(0, &mut bytes).ok()?;
        let number = |at: usize| bytes[at..].first_chunk().copied().map(u64::from_le_bytes);
        let mark = Watermark { segment: number(0)?, frame: number(8)? };
        (mark.encode(identity) == bytes).then_some(mark)
    }

    fn encode(self, identity: WalIdentity) -> [u8; 20] {
        let mut bytes = [0; 20];
        bytes[..8].copy_from_slice(&self.segment.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.frame.to_le_bytes());
        let crc = crc32c_append(identity.checksum_seed(), &bytes[..16]);
        bytes[16..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }
}

impl Wal {
    /// Records from now on how far the log is durable, so that the next start notices the loss of its end.
    pub fn keep_watermark(&mut self) -> Result<(), WalError> {
        self.keeps_watermark = true;
        self.write_watermark(true)
    }

    /// On a full disk it stays behind.
    pub(super) fn write_watermark(&mut self, must_sync: bool) -> Result<(), WalError> {
        match self.keeps_watermark.then(|| self.try_write_watermark(must_sync)) {
            Some(Err(error)) if !is_no_space(&error) => {
                Err(WalError::Io { action: "write the file wal/synced", error })
            }
            _ => Ok(()),
        }
    }

    fn try_write_watermark(&mut self, must_sync: bool) -> io::Result<()> {
        let file = match &mut self.watermark {
            Some(file) => file,
            None if !must_sync => return Ok(()),
            none => {
                // The old file may be unreadable, and then cannot be written either.
                let Folder { disk, dir, .. } = &self.folder;
                match disk.remove(&self.folder.path(NAME)) {
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    removed => removed?,
                }
                let file = disk.open(&self.folder.path(NAME), OpenMode::CreateNew)?;
                disk.sync_dir(dir)?;
                none.insert(file)
            }
        };
        let mark = Watermark { segment: self.current.number, frame: self.synced_through };
        file.write_at(0, &mark.encode(self.identity))?;
        if must_sync { file.sync_data() } else { Ok(()) }
    }
}

pub(super) const NAME: &str = "synced";

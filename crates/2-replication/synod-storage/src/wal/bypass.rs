//! The WAL's side of `files/bypass`: which entries it logs without extents, and when those are released.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_base::{Encoder, Entry, GroupId, LogIndex};

use super::{LogRecord, Wal, WalError, record};
use crate::files::{BypassLimits, Extent, ExtentTable, FileStore, LostExtents};

#[derive(Default)]
pub(super) struct Bypass {
    files: Option<Arc<FileStore>>,
    /// Of the entries that are appended next.
    extents: ExtentTable,
    /// If such an entry is logged again, it keeps its extents, so that the next start finds the damage too.
    lost: LostExtents,
    /// Up to where the logs were dropped since the last sync.
    truncated: Vec<(GroupId, LogIndex)>,
}

impl Wal {
    /// Sets the store that holds the extents of this log, after they were read.
    pub fn set_files(&mut self, files: Arc<FileStore>) {
        self.bypass.lost = files.take_lost_extents();
        self.bypass.files = Some(files);
    }

    /// Makes the large parts of these records durable in their partitions' files. They must be the next
    /// to be appended, and then only refer to those parts.
    pub fn write_extents(
        &mut self,
        records: &mut dyn Iterator<Item = &LogRecord>,
        limits: BypassLimits,
    ) -> Result<(), WalError> {
        self.check_usable()?;
        let Bypass { files: Some(files), extents, truncated, .. } = &mut self.bypass else {
            return Ok(());
        };
        // An index must stand for one entry until the next sync.
        let mut reused =
            Vec::from_iter(truncated.iter().filter(|own| own.1 == ALL).map(|own| own.0));
        let mut new = BTreeMap::<GroupId, Vec<Entry>>::new();
        for record in records {
            match record {
                LogRecord::Entries { group, entries } => {
                    let earlier = new.entry(*group).or_default();
                    if earlier.last().is_some_and(|last| last.index.next() != entries[0].index) {
                        reused.push(*group);
                    }
                    earlier.extend_from_slice(entries);
                }
                LogRecord::Forget { group } => reused.push(*group),
                _ => {}
            }
        }
        reused.iter().for_each(|group| drop(new.remove(group)));
        let result = files.write_extents(new, limits).map(|written| *extents = written);
        self.poisoned |= result.is_err();
        result.map_err(|error| WalError::Io { action: "sync large entries", error })
    }
}

impl Bypass {
    /// Like `record::encode`.
    pub fn encode(&self, record: &LogRecord, keeps_entries: bool, out: &mut Encoder) {
        let has_none = self.extents.is_empty() && self.lost.is_empty();
        let (&LogRecord::Entries { group, ref entries }, false) = (record, has_none) else {
            return record::encode(record, keeps_entries, out);
        };
        let (mut entries, mut removed) = (entries.clone(), Vec::new());
        for entry in &mut entries {
            let key = (group, entry.index);
            let lost = self.lost.get(&key).filter(|own| own.0 == *entry).map(|own| &own.1);
            if let Some(extents) = self.extents.get(&key).or(lost) {
                entry.payload = Extent::remove_all(extents, &entry.payload);
                removed.push((entry.index, extents));
            }
        }
        record::encode(&LogRecord::Entries { group, entries }, false, out);
        for (index, extents) in removed {
            record::encode_extents(group, index, extents, out);
        }
    }

    pub fn on_appended(&mut self, record: &LogRecord) {
        match record {
            LogRecord::Entries { group, entries } => {
                entries.iter().for_each(|entry| drop(self.extents.remove(&(*group, entry.index))));
            }
            LogRecord::Start { group, start } => self.truncated.push((*group, start.index)),
            LogRecord::Forget { group } => self.truncated.push((*group, ALL)),
            _ => {}
        }
    }

    pub fn on_synced(&mut self) {
        for (group, through) in self.truncated.drain(..) {
            self.lost.retain(|&(own, index), _| own != group || index > through);
            self.files.iter().for_each(|files| files.on_log_truncated(group, through));
        }
    }
}

const ALL: LogIndex = LogIndex(u64::MAX);

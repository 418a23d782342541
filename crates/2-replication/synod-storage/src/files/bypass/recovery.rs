//! Completes the entries of a recovered log with their extents.

use bytes::Bytes;
use rustix::io::Errno;
use synod_base::disk::OpenMode;
use synod_base::{Entry, GroupId, LogIndex, LogStart, lock};

use super::{Extent, ExtentTable, LostEntries, LostExtents, NeededExtent};
use crate::engine::EngineError;
use crate::files::store::from_io;
use crate::files::{Contents, FileStore};
use crate::wal::RecoveredGroup;

impl FileStore {
    /// Call it before opening the replica. The engine durably has the results of the entries up to `stored`,
    /// so their extents may be gone. `log` then starts after them. Returns the later ones that are damaged.
    pub fn read_extents(
        &self,
        group: GroupId,
        log: &mut RecoveredGroup,
        table: &ExtentTable,
        stored: LogIndex,
    ) -> Result<Option<LostEntries>, EngineError> {
        let mut lost: Option<LostEntries> = None;
        for (number, entry) in log.entries.iter_mut().enumerate().rev() {
            let Some(extents) = table.get(&(group, entry.index)) else { continue };
            let shared = self.extents_of(group);
            lock(&shared).has_had_any = true;
            match self.complete(group, entry, extents) {
                Ok(_) if entry.index <= stored => {}
                Ok(needed) => {
                    self.lock().bypass.owners.insert(extents[0].file.owner, shared.clone());
                    for displaced in needed.iter().filter(|own| own.is_displaced) {
                        let path = displaced.displaced_path();
                        let synced = self.sync_displaced(&path, &displaced.bytes);
                        synced.map_err(|error| from_io(&path, &error))?;
                        self.lock().bypass.leftovers.remove(&path);
                    }
                    lock(&shared).needed.extend(needed);
                }
                Err(EngineError::Damaged(_)) if entry.index <= stored => {
                    log.start = LogStart { index: entry.index, term: entry.term };
                    log.committed = log.committed.filter(|index| *index > log.start.index);
                    log.entries.drain(..=number);
                    break;
                }
                Err(EngineError::Damaged(reason)) => {
                    let last = lost.map_or(entry.index, |later| later.last);
                    lost = Some(LostEntries { first: entry.index, last, reason });
                    let bypass = &mut self.lock().bypass;
                    bypass.lost.insert((group, entry.index), (entry.clone(), extents.clone()));
                    for extent in extents {
                        let kept = NeededExtent::new(group, entry, *extent, Bytes::new());
                        bypass.leftovers.remove(&kept.displaced_path());
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(lost)
    }

    pub(crate) fn take_lost_extents(&self) -> LostExtents {
        std::mem::take(&mut self.lock().bypass.lost)
    }

    /// Call it after the extents of all logs were read.
    pub fn delete_unused_extents(&self) {
        for path in std::mem::take(&mut self.lock().bypass.leftovers) {
            // The next start tries again.
            drop(self.disk.remove(&path));
        }
    }

    /// After an error, the payload has its full length too, and is right outside the extents.
    fn complete(
        &self,
        group: GroupId,
        entry: &mut Entry,
        extents: &[Extent],
    ) -> Result<Vec<NeededExtent>, EngineError> {
        let (mut rest, mut all, mut result) = (entry.payload.clone(), Vec::new(), Ok(()));
        let missing: u64 = extents.iter().map(|extent| extent.contents.length).sum();
        let mut payload = Vec::with_capacity(rest.len() + missing as usize);
        for extent in extents {
            let start = extent.offset as usize;
            payload.extend_from_slice(&rest.split_to(start - payload.len()));
            payload.resize(start + extent.contents.length as usize, 0);
            let mut needed = NeededExtent::new(group, entry, *extent, Bytes::new());
            result = result.and_then(|()| self.read_extent(&mut needed, &mut payload[start..]));
            all.push(needed);
        }
        payload.extend_from_slice(&rest);
        entry.payload = payload.into();
        for NeededExtent { extent, bytes, .. } in &mut all {
            *bytes = entry
                .payload
                .slice(extent.offset as usize..)
                .slice(..extent.contents.length as usize);
        }
        result.map(|()| all)
    }

    /// A displaced copy comes first, because nothing protects the original any longer.
    fn read_extent(&self, needed: &mut NeededExtent, out: &mut [u8]) -> Result<(), EngineError> {
        let (Extent { file, position, contents, .. }, path) =
            (needed.extent, needed.displaced_path());
        let has_copy = self.lock().bypass.leftovers.contains(&path);
        if has_copy {
            let read =
                self.disk.open(&path, OpenMode::Existing).and_then(|own| own.read_at(0, out));
            let length = match read {
                Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => 0,
                read => read.map_err(|error| from_io(&path, &error))?,
            };
            needed.is_displaced = Contents::default().extended(&out[..length]) == contents;
            if needed.is_displaced {
                return Ok(());
            }
        }
        match self.read(file, position, out) {
            Ok(()) if Contents::default().extended(out) == contents => Ok(()),
            Ok(()) | Err(EngineError::Damaged(_)) => Err(EngineError::Damaged(format!(
                "{} is missing or corrupt, and has a part of log entry {} of group {}",
                if has_copy { path } else { self.real_path(file) },
                needed.entry.index,
                needed.group
            ))),
            Err(error) => Err(error),
        }
    }
}

//! [`View`]: one tree as of one batch.
//!
//! It holds no later memtable, and continues with the same iterator where its last scan stopped. So it can
//! be read in chunks for minutes while writes continue.

use std::cell::Cell;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::{InternalValue, SeqNo};

use super::cursor::Cursor;
use super::error::{from_tree, retry_read};
use super::keys::{StoredRange, prefix, stored_key};
use super::reverse::ReverseCursor;
use super::version::Version;
use crate::engine::{EngineError, EngineRead, Space, Visit, VisitKey};

pub(super) struct View {
    stopped: Cell<Option<StoppedScan>>,
    pub version: Arc<Version>,
    /// It has the batches before this one.
    pub seqno: SeqNo,
}

struct StoppedScan {
    to: Option<Vec<u8>>,
    /// The entry at which the visitor stopped.
    last: InternalValue,
    rest: Cursor,
}

impl View {
    pub fn new(version: Arc<Version>, seqno: SeqNo) -> Self {
        View { stopped: Cell::new(None), version, seqno }
    }

    fn scan_entries(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], &InternalValue) -> Result<ControlFlow<()>, EngineError>,
    ) -> Result<(), EngineError> {
        let Some(range) = StoredRange::new(space, from, to) else { return Ok(()) };
        let continues =
            |scan: &StoppedScan| scan.to == range.to && *scan.last.key.user_key == *range.from;
        let (mut next, mut rest) = match self.stopped.take().filter(continues) {
            Some(scan) => (Some(scan.last), scan.rest),
            None => retry_read(|| self.seek(range.bounds())).map_err(from_tree)?,
        };
        let skip = usize::from(prefix(space).is_some());
        while let Some(last) = next {
            if visit(&last.key.user_key[skip..], &last)?.is_break() {
                self.stopped.set(Some(StoppedScan { to: range.to, last, rest }));
                break;
            }
            match rest.next_live() {
                Ok(entry) => next = entry,
                // A cursor cannot continue after an error, which may be a lack of file descriptors.
                Err(_) => {
                    let after = (Bound::Excluded(&*last.key.user_key), range.bounds().1);
                    (next, rest) = retry_read(|| self.seek(after)).map_err(from_tree)?;
                }
            }
        }
        Ok(())
    }

    /// The first entry, and a cursor for the others.
    fn seek(
        &self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> lsm_tree::Result<(Option<InternalValue>, Cursor)> {
        let mut cursor = Cursor::new(&self.version, bounds, self.seqno)?;
        Ok((cursor.next_live()?, cursor))
    }
}

impl EngineRead for View {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if key.len() > space.max_key_bytes() {
            return Ok(None);
        }
        let entry = self.version.entry(&stored_key(space, key), self.seqno)?;
        let Some(entry) = entry.filter(|entry| !entry.is_tombstone()) else { return Ok(None) };
        Ok(self.version.blob(&entry)?.or_else(|| Some(Bytes::copy_from_slice(&entry.value))))
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.scan_entries(space, from, to, |key, entry| {
            Ok(visit(key, self.version.blob(entry)?.as_deref().unwrap_or(&entry.value)))
        })
    }

    fn scan_reverse(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        let Some(range) = StoredRange::new(space, from, to) else { return Ok(()) };
        let skip = usize::from(prefix(space).is_some());
        let mut cursor = ReverseCursor::new(&self.version, range.bounds(), self.seqno);
        while let Some(entry) = cursor.next_live()? {
            let blob = self.version.blob(&entry)?;
            if visit(&entry.key.user_key[skip..], blob.as_deref().unwrap_or(&entry.value))
                .is_break()
            {
                break;
            }
        }
        Ok(())
    }

    fn scan_keys(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut VisitKey<'_>,
    ) -> Result<(), EngineError> {
        self.scan_entries(space, from, to, |key, _| Ok(visit(key)))
    }
}

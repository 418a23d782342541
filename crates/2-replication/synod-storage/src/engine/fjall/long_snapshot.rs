//! [`LongSnapshot`]: a view that is read in chunks for minutes while writes continue.
//!
//! fjall's own snapshot is costly for this. It keeps every later memtable in memory, and each new iterator
//! steps over all later writes in the first of them. This view holds only the tables and memtables that
//! existed when it was taken, and continues with the same iterator where the last scan stopped.

use std::cell::Cell;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use fjall::{AbstractTree, Keyspace};
use lsm_tree::{InternalValue, Tree};

use super::trees::{StoredRange, has_own_tree, stored_key};
use super::{Open, from_fjall};
use crate::engine::{EngineError, EngineRead, Space, Visit};

type Pairs = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + Send>;

/// Iterates over one version of a tree. It is a closure because the version's type is private.
type Version = Box<dyn Fn((Bound<&[u8]>, Bound<&[u8]>)) -> Pairs + Send>;

pub(super) struct LongSnapshot {
    history: Version,
    data: Version,
    others: Version,
    stopped: Cell<Option<StoppedScan>>,
    _reader: Arc<()>,
}

struct StoppedScan {
    space: Space,
    to: Option<Vec<u8>>,
    /// The pair at which the visitor stopped.
    last: InternalValue,
    rest: Pairs,
}

impl LongSnapshot {
    pub(super) fn new(open: &Open) -> Self {
        // It keeps the versions from being released until they are cloned.
        let snapshot = open.database.snapshot();
        let seqno = snapshot.seqno();
        let version_of = |keyspace: &Keyspace| -> Version {
            let version = keyspace.tree.get_version_history_lock().get_version_for_snapshot(seqno);
            Box::new(move |range| {
                Box::new(Tree::create_internal_range::<&[u8], _>(
                    version.clone(),
                    &range,
                    seqno,
                    None,
                ))
            })
        };
        LongSnapshot {
            history: version_of(&open.trees.history),
            data: version_of(&open.trees.data),
            others: version_of(&open.trees.others),
            stopped: Cell::new(None),
            _reader: Arc::clone(&open.readers),
        }
    }

    fn version(&self, space: Space) -> &Version {
        match space {
            Space::History => &self.history,
            Space::Data => &self.data,
            _ => &self.others,
        }
    }
}

impl EngineRead for LongSnapshot {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if key.len() > space.max_key_bytes() {
            return Ok(None);
        }
        let key = stored_key(space, key);
        let found = self.version(space)((Bound::Included(&key), Bound::Included(&key))).next();
        let pair = found.transpose().map_err(|error| from_fjall(error.into()))?;
        Ok(pair.map(|pair| Bytes::copy_from_slice(&pair.value)))
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        let Some(range) = StoredRange::new(space, from, to) else { return Ok(()) };
        let continues = |scan: &StoppedScan| {
            scan.space == space && scan.to == range.to && *scan.last.key.user_key == *range.from
        };
        let (first, mut rest) = match self.stopped.take().filter(continues) {
            Some(scan) => (Some(Ok(scan.last)), scan.rest),
            None => (None, self.version(space)(range.bounds())),
        };
        let skip = usize::from(!has_own_tree(space));
        for pair in first.into_iter().chain(&mut rest) {
            let last = pair.map_err(|error| from_fjall(error.into()))?;
            if visit(&last.key.user_key[skip..], &last.value) == ControlFlow::Break(()) {
                self.stopped.set(Some(StoppedScan { space, to: range.to, last, rest }));
                break;
            }
        }
        Ok(())
    }
}

//! [`ReverseCursor`]: the keys of a range, from the last to the first.
//!
//! It merges only the keys of a version's memtables and tables, and looks up the newest entry of each. Like
//! the forward cursor, it reports sequences of tombstones as gaps, and seeks past the known ones.

use std::ops::Bound::{self, Excluded, Unbounded};
use std::ops::RangeBounds;

use lsm_tree::{InternalValue, SeqNo, UserKey};

use super::cursor::{MIN_GAP_STEPS, STEPS_PER_SEEK};
use super::error::{from_tree, retry_read};
use super::keys::upper_bound;
use super::version::{Bounds, Version};
use crate::engine::EngineError;

pub(super) struct ReverseCursor<'a> {
    version: &'a Version,
    seqno: SeqNo,
    /// The keys that it has yet to pass.
    left: (Bound<UserKey>, Bound<UserKey>),
    /// `None` at the start, and after a seek or an error.
    heads: Option<Vec<Head<'a>>>,
}

/// A source after its next key.
type Head<'a> = (Option<UserKey>, Keys<'a>);
type Keys<'a> = Box<dyn Iterator<Item = lsm_tree::Result<UserKey>> + 'a>;

impl<'a> ReverseCursor<'a> {
    /// Reads the batches before `seqno`.
    pub fn new(version: &'a Version, bounds: Bounds<'_>, seqno: SeqNo) -> Self {
        let left = (bounds.0.map(UserKey::from), bounds.1.map(UserKey::from));
        ReverseCursor { version, seqno, left, heads: None }
    }

    /// The next key that exists.
    pub fn next_live(&mut self) -> Result<Option<InternalValue>, EngineError> {
        let (mut highest, mut lowest, mut steps) = (None, None, 0_u64);
        let live = loop {
            let Some(key) = retry_read(|| self.next_key()).map_err(from_tree)? else { break None };
            let entry = self.version.entry(&key, self.seqno)?.filter(|own| !own.is_tombstone());
            if entry.is_some() {
                break entry;
            }
            steps += 1;
            if steps.is_multiple_of(STEPS_PER_SEEK)
                && let Some((start, _)) = self.version.gaps.gap_at(&key, self.seqno)
            {
                self.heads = None;
                self.left.1 = upper_bound(&start).map(UserKey::from);
            }
            *(if steps == 1 { &mut highest } else { &mut lowest }) = Some(key);
        };
        if let (Some(lowest), Some(highest), MIN_GAP_STEPS..) = (lowest, highest, steps) {
            self.version.gaps.on_empty_range(&lowest, &highest, self.seqno);
        }
        self.version.gaps.on_scanned(1, steps);
        Ok(live)
    }

    /// The next key that has any entry. It may be called again after an error.
    fn next_key(&mut self) -> lsm_tree::Result<Option<UserKey>> {
        let mut heads = self.heads.take().map_or_else(|| self.open(), Ok)?;
        let next = heads.iter().filter_map(|(key, _)| key.as_ref()).max().cloned();
        let next = next.filter(|key| self.left.contains(key));
        if let Some(next) = &next {
            for (key, rest) in &mut heads {
                while key.as_ref() == Some(next) {
                    *key = rest.next().transpose()?;
                }
            }
            self.left.1 = Excluded(next.clone());
        }
        self.heads = Some(heads);
        Ok(next)
    }

    /// The sources ignore the lower bound, which `next_key` checks.
    fn open(&self) -> lsm_tree::Result<Vec<Head<'a>>> {
        let (version, mut sources) = (self.version, Vec::<Keys<'a>>::new());
        for memtable in version.memtables() {
            let before = move |key: &UserKey| memtable.last_key(Excluded(key.clone()));
            let keys = std::iter::successors(memtable.last_key(self.left.1.clone()), before);
            sources.push(Box::new(keys.map(Ok)));
        }
        for run in version.levels.iter().flatten() {
            let below = (Unbounded, self.left.1.clone());
            let end = run.partition_point(|own| below.contains(own.metadata.key_range.min()));
            let entries =
                run[..end].iter().rev().flat_map(move |own| own.range(below.clone()).rev());
            sources.push(Box::new(entries.map(|entry| entry.map(|own| own.key.user_key))));
        }
        sources.into_iter().map(|mut keys| Ok((keys.next().transpose()?, keys))).collect()
    }
}

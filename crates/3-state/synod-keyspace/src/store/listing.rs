//! The cells of keys in their order: those of the engine, and those that have yet to come there.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;
use synod_storage::engine::Space;

use super::{ELEMENT_COST, Store};
use crate::cell::Cell;
use crate::fail::Result;

/// Cells of keys that the engine may lack, each with its patch. They are sorted only when somebody scans.
#[derive(Default)]
pub(super) struct Made {
    recent: VecDeque<(Cell, u64)>,
    sorted: BTreeMap<Bytes, u64>,
    stored_patches: u64,
}

impl Made {
    pub fn add(&mut self, key: &[u8], patch: u64) {
        self.recent.push_back((Cell::new(key, None), patch));
    }

    pub fn on_stored(&mut self, patches: u64) {
        if std::mem::replace(&mut self.stored_patches, patches) != patches {
            self.recent.drain(..self.recent.partition_point(|(_, patch)| *patch <= patches));
            self.sorted.retain(|_, patch| *patch > patches);
        }
    }
}

impl Store {
    /// At most so many from one key on, and before another; and where to go on.
    pub fn list(
        &mut self,
        from: &[u8],
        to: &[u8],
        most: usize,
    ) -> Result<(Vec<Bytes>, Option<Bytes>)> {
        let recent = self.made.recent.drain(..);
        self.made
            .sorted
            .extend(recent.map(|(cell, patch)| (Bytes::copy_from_slice(cell.key()), patch)));
        let mut keys = BTreeSet::new();
        self.cache.engine.scan(Space::Data, from, Some(to), &mut |key, _| {
            keys.insert(Bytes::copy_from_slice(key));
            if keys.len() > most { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let made = self.made.sorted.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        keys.extend(made.take(most + 1).map(|(key, _)| key.clone()));
        self.spend(keys.iter().map(|key| ELEMENT_COST + key.len()).sum())?;
        let mut keys = keys.into_iter();
        let there = keys.by_ref().take(most).filter(|key| self.cache.has(key) != Some(false));
        Ok((there.collect(), keys.next()))
    }
}

//! Merges sorted sources with a loser tree.
//!
//! Equal keys come out in the order of their sources, and sources are ordered by map task and emit
//! sequence. Each cursor caches the first fifteen bytes of its key, so most comparisons are between
//! two integers.

use crate::error::JobError;
use crate::hash::{HEAD_BYTES, head_bytes, head_within};
use crate::progress::Progress;
use crate::run::RunSource;
use crate::run::record::{self, Pair};
use crate::run::writer::RunWriter;
use std::hint::select_unpredictable;
use std::io::Write;
use std::path::Path;

/// What becomes of adjacent pairs with equal keys.
pub(crate) trait Combine {
    /// Whether they become one.
    const COMBINES: bool;
    /// Adds a value to the one before.
    fn add(&self, total: &mut [u8], value: &[u8]);
}

/// One source, standing on a pair or at its end.
struct Cursor {
    source: Box<dyn RunSource>,
    block: Vec<u8>,
    pair: Option<Pair>,
    /// The first fifteen bytes of the key, big-endian, then its length up to sixteen. The maximum at the end.
    prefix: u128,
}

impl Cursor {
    fn new(source: Box<dyn RunSource>) -> Result<Cursor, JobError> {
        let end = Pair { key: 0..0, value: 0..0 };
        let mut cursor = Cursor { source, block: Vec::new(), pair: Some(end), prefix: 0 };
        cursor.advance()?;
        Ok(cursor)
    }

    #[inline]
    fn advance(&mut self) -> Result<(), JobError> {
        let Some(pair) = &self.pair else { return Ok(()) };
        let mut next = pair.value.end;
        if next == self.block.len() {
            if !self.source.next_block(&mut self.block)? {
                (self.pair, self.prefix) = (None, u128::MAX);
                // Free an exhausted source's memory while the merge continues.
                self.block = Vec::new();
                self.source = Box::new(Exhausted);
                return Ok(());
            }
            next = 0;
        }
        let Some(pair) = record::read(&self.block, next) else {
            let what = "a block contains an incomplete key-value pair";
            let error = JobError::DamagedRun { origin: "of a map task".to_owned(), what };
            self.source.is_useless(&error);
            return Err(error);
        };
        let head = head_bytes(head_within(&self.block, pair.key.start, pair.key.end));
        self.prefix = (u128::from_be_bytes(head) & !0xff) | pair.key.len().min(HEAD_BYTES) as u128;
        self.pair = Some(pair);
        Ok(())
    }

    fn key(&self) -> &[u8] {
        self.pair.as_ref().map_or(&[], |pair| &self.block[pair.key.clone()])
    }
}

/// Stands in for a source that has been read to its end.
struct Exhausted;

impl RunSource for Exhausted {
    fn next_block(&mut self, block: &mut Vec<u8>) -> Result<bool, JobError> {
        block.clear();
        Ok(false)
    }
}

/// Several sorted sources as one.
pub(crate) struct Merge {
    cursors: Vec<Cursor>,
    /// `tree[0]` is the cursor with the smallest key, the others lost the match at their place.
    tree: Vec<usize>,
}

impl Merge {
    /// Starts at the smallest pair of all sources.
    pub(crate) fn new(sources: Vec<Box<dyn RunSource>>) -> Result<Merge, JobError> {
        let cursors = sources.into_iter().map(Cursor::new).collect::<Result<Vec<_>, _>>()?;
        let mut merge = Merge { tree: vec![0; cursors.len()], cursors };
        let count = merge.cursors.len();
        let mut winners = vec![0; count];
        winners.extend(0..count);
        for place in (1..count).rev() {
            let (left, right) = (winners[2 * place], winners[2 * place + 1]);
            let (winner, loser) =
                if merge.less(right, left) { (right, left) } else { (left, right) };
            winners[place] = winner;
            merge.tree[place] = loser;
        }
        if count > 0 {
            merge.tree[0] = winners[1];
        }
        Ok(merge)
    }

    /// The smallest pair, or `None` at the end.
    #[inline]
    pub(crate) fn head(&self) -> Option<(&[u8], &[u8])> {
        let cursor = &self.cursors[*self.tree.first()?];
        let pair = cursor.pair.as_ref()?;
        Some((&cursor.block[pair.key.clone()], &cursor.block[pair.value.clone()]))
    }

    /// Moves to the next pair.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<(), JobError> {
        let Some(&first) = self.tree.first() else { return Ok(()) };
        self.cursors[first].advance()?;
        let mut winner = first;
        let mut place = (self.cursors.len() + first) / 2;
        while place >= 1 {
            let rival = self.tree[place];
            let rival_wins = self.less(rival, winner);
            self.tree[place] = select_unpredictable(rival_wins, winner, rival);
            winner = select_unpredictable(rival_wins, rival, winner);
            place /= 2;
        }
        self.tree[0] = winner;
        Ok(())
    }

    #[inline]
    fn less(&self, a: usize, b: usize) -> bool {
        let (left, right) = (&self.cursors[a], &self.cursors[b]);
        if usize::from(left.prefix as u8) == HEAD_BYTES && left.prefix == right.prefix {
            return left.key().cmp(right.key()).then(a.cmp(&b)).is_lt();
        }
        // The earlier source wins a tie. The addition avoids a branch.
        left.prefix < right.prefix.saturating_add(u128::from(a < b))
    }
}

/// Writes the rest of `merge` to the writer's current partition, combining equal keys if there is a
/// combiner and reporting progress for each pair. `path` is for error messages.
pub(crate) fn write_merged<C: Combine, W: Write>(
    combine: &C,
    mut merge: Merge,
    writer: &mut RunWriter<W>,
    path: &Path,
    progress: &Progress,
) -> Result<(), JobError> {
    let write = |error| JobError::io("write", path, error);
    let mut held: Option<(Vec<u8>, Vec<u8>)> = None;
    while let Some((key, value)) = merge.head() {
        progress.small_step()?;
        if !C::COMBINES {
            writer.push(key, value).map_err(write)?;
        } else if let Some((held_key, total)) = &mut held
            && held_key == key
        {
            combine.add(total, value);
        } else {
            if let Some((held_key, total)) = &held {
                writer.push(held_key, total).map_err(write)?;
            }
            let (held_key, total) = held.get_or_insert_default();
            held_key.clear();
            held_key.extend_from_slice(key);
            total.clear();
            total.extend_from_slice(value);
        }
        merge.advance()?;
    }
    if let Some((key, total)) = held {
        writer.push(&key, &total).map_err(write)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buffer::pairs::Pairs;
    use std::sync::Arc;

    #[test]
    fn keys_around_the_prefix_length_merge_bytewise_and_ties_keep_the_source_order() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut sources: Vec<Box<dyn RunSource>> = Vec::new();
        let mut expected = Vec::new();
        for source in 0..7_u8 {
            let mut pairs = Pairs::new(1);
            for _ in 0..usize::from(source) * 100 {
                let mut key = vec![random.u8(..2) * 0xff; random.usize(..20)];
                key.extend((0..random.usize(..3)).map(|_| random.u8(..2)));
                let value = vec![source];
                assert!(pairs.push_beyond(0, (key.as_slice(), value.as_slice()), 1 << 20));
                expected.push((key, value));
            }
            sources.push(Box::new(Arc::new(pairs.seal().unwrap()).source(0)));
        }
        expected.sort();
        let mut merge = Merge::new(sources).unwrap();
        for (key, value) in &expected {
            assert_eq!(merge.head(), Some((key.as_slice(), value.as_slice())));
            merge.advance().unwrap();
        }
        assert_eq!(merge.head(), None);
    }
}

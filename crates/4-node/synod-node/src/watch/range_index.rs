//! [`RangeIndex`]: finds the watched ranges that contain a key, without testing all of them.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_state::kv::KeyRange;

/// For ranges of more than one key. Changes take effect with [`RangeIndex::refresh`].
#[derive(Debug)]
pub(super) struct RangeIndex<Id> {
    ends: BTreeMap<(Bytes, Id), End>,
    /// In the order of `ends`. Empty after a change.
    sorted: Vec<Entry<Id>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum End {
    Before(Bytes),
    Unbounded,
}

#[derive(Debug)]
struct Entry<Id> {
    id: Id,
    start: Bytes,
    end: End,
    /// The closest earlier entry that ends later.
    wider: Option<usize>,
}

impl<Id> Default for RangeIndex<Id> {
    fn default() -> Self {
        RangeIndex { ends: BTreeMap::new(), sorted: Vec::new() }
    }
}

impl<Id: Copy + Ord> RangeIndex<Id> {
    pub fn insert(&mut self, range: &KeyRange, id: Id) {
        let end = match range.range_end[..] {
            [0] => End::Unbounded,
            _ => End::Before(range.range_end.clone()),
        };
        self.ends.insert((range.key.clone(), id), end);
        self.sorted.clear();
    }

    pub fn remove(&mut self, range: &KeyRange, id: Id) {
        self.ends.remove(&(range.key.clone(), id));
        self.sorted.clear();
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Takes linear time after a change.
    pub fn refresh(&mut self) {
        if !self.sorted.is_empty() {
            return;
        }
        for ((start, id), end) in &self.ends {
            let wider = self.last_before(self.sorted.len(), |other| other > end);
            self.sorted.push(Entry { id: *id, start: start.clone(), end: end.clone(), wider });
        }
    }

    pub fn containing(&self, key: &[u8]) -> impl Iterator<Item = Id> {
        assert_eq!(self.sorted.len(), self.ends.len(), "the index was not refreshed");
        let mut at = self.sorted.partition_point(|entry| *entry.start <= *key);
        std::iter::from_fn(move || {
            at = self.last_before(at, |end| !matches!(end, End::Before(end) if **end <= *key))?;
            Some(self.sorted[at].id)
        })
    }

    fn last_before(&self, index: usize, is_late_enough: impl Fn(&End) -> bool) -> Option<usize> {
        std::iter::successors(index.checked_sub(1), |at| self.sorted[*at].wider)
            .find(|at| is_late_enough(&self.sorted[*at].end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_finds_the_same_ranges_as_a_test_of_each() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut random_key = || Bytes::from_iter((0..rng.usize(1..4)).map(|_| rng.u8(..4)));
        let (mut index, mut all) = (RangeIndex::default(), BTreeMap::new());
        for step in 0..3000 {
            let range = KeyRange { key: random_key(), range_end: random_key() };
            if let Some(old) = all.insert(step % 30, range.clone()) {
                index.remove(&old, step % 30);
            }
            index.insert(&range, step % 30);
            index.refresh();
            let key = random_key();
            let mut found = Vec::from_iter(index.containing(&key));
            found.sort_unstable();
            let expected = all.iter().filter(|(_, range)| range.contains(&key)).map(|(id, _)| *id);
            assert_eq!(found, Vec::from_iter(expected));
        }
    }
}

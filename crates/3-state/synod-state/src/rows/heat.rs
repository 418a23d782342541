//! A sample of the keys that were asked for lately. Each replica has its own, and none is stored.

use std::collections::VecDeque;

use synod_request::rows::Key;

/// The sample.
#[derive(Debug, Default)]
pub(super) struct Heat {
    requests: u64,
    /// Oldest first.
    keys: VecDeque<Key>,
}

impl Heat {
    pub fn note(&mut self, key: &Key) {
        self.requests += 1;
        if self.requests.is_multiple_of(ONE_IN) {
            if self.keys.len() == SAMPLE {
                self.keys.pop_front();
            }
            // A copy: the key itself would keep its whole entry alive.
            self.keys.push_back(Key::from_stored(key.stored()));
        }
    }

    /// The median, if both sides of it had their share early and late. One hot key has none, nor have ids
    /// that only ascend: no split would help there.
    pub fn middle(&self) -> Option<Key> {
        let by_time: Vec<&Key> = self.keys.iter().collect();
        let mut sorted = by_time.clone();
        sorted.sort_unstable();
        let middle = *sorted.get(SAMPLE / 2).filter(|_| sorted.len() == SAMPLE)?;
        let is_divided = |half: &[&Key]| {
            let below = half.iter().filter(|key| **key < middle).count();
            (half.len() / 4..=half.len() * 3 / 4).contains(&below)
        };
        by_time.chunks(SAMPLE / 2).all(is_divided).then(|| middle.clone())
    }
}

const SAMPLE: usize = 64;
const ONE_IN: u64 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    fn middle(key_of: impl Fn(u64) -> u64) -> Option<u64> {
        let mut heat = Heat::default();
        (0..1000).for_each(|request| heat.note(&key_of(request).into()));
        heat.middle()?.id()
    }

    #[test]
    fn only_a_load_that_a_split_would_divide_has_a_middle() {
        assert!(middle(|request| request * 37 % 100).is_some_and(|id| (40..60).contains(&id)));
        assert_eq!(middle(|_| 5), None);
        assert_eq!(middle(|request| request), None);
    }
}

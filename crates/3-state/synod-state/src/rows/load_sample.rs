//! A sample of recently accessed keys, for load-based splitting. It is local to a replica and not stored.

use std::collections::VecDeque;

use synod_request::rows::Key;

#[derive(Debug, Default)]
pub(super) struct LoadSample {
    requests: u64,
    /// Oldest first.
    keys: VecDeque<Key>,
}

impl LoadSample {
    pub fn record(&mut self, key: &Key) {
        self.requests += 1;
        if self.requests.is_multiple_of(SAMPLE_INTERVAL) {
            if self.keys.len() == SAMPLE_SIZE {
                self.keys.pop_front();
            }
            // A copy: the key itself would keep its whole entry alive.
            self.keys.push_back(Key::from_stored(key.stored()));
        }
    }

    /// The median key, if both sides got requests early and late in the sample. `None` for a single hot key
    /// or ascending IDs, where a split would not help.
    pub fn split_key(&self) -> Option<Key> {
        let by_time: Vec<&Key> = self.keys.iter().collect();
        let mut sorted = by_time.clone();
        sorted.sort_unstable();
        let split_key = *sorted.get(SAMPLE_SIZE / 2).filter(|_| sorted.len() == SAMPLE_SIZE)?;
        let is_divided = |half: &[&Key]| {
            let below = half.iter().filter(|key| **key < split_key).count();
            (half.len() / 4..=half.len() * 3 / 4).contains(&below)
        };
        by_time.chunks(SAMPLE_SIZE / 2).all(is_divided).then(|| split_key.clone())
    }
}

const SAMPLE_SIZE: usize = 64;
const SAMPLE_INTERVAL: u64 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    fn split_key(key_of: impl Fn(u64) -> u64) -> Option<u64> {
        let mut load_sample = LoadSample::default();
        (0..1000).for_each(|request| load_sample.record(&key_of(request).into()));
        load_sample.split_key()?.id()
    }

    #[test]
    fn only_a_load_that_a_split_would_divide_has_a_middle() {
        assert!(split_key(|request| request * 37 % 100).is_some_and(|id| (40..60).contains(&id)));
        assert_eq!(split_key(|_| 5), None);
        assert_eq!(split_key(|request| request), None);
    }
}

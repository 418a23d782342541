//! [`Reassembly`]: recovers a file from copies that are damaged in different places.
//!
//! One bad disk can cause this, because a snapshot passes its sender's damage on to a replica that lags.
//! Bytes at which the copies disagree in the same way are assumed to be right in the same copy. That leaves
//! few candidates, and the checksum of the file, or of one of its parts, selects one.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use synod_base::checksum::crc32c_append;
use synod_request::repair::FilePrefix;

/// Takes the chunks of a file in order, each with its copies in the same order.
pub(crate) struct Reassembly {
    /// The patterns seen so far, each with its index in `Candidate::choices`.
    patterns: BTreeMap<Pattern, usize>,
    candidates: Vec<Candidate>,
}

#[derive(Clone)]
struct Candidate {
    /// For each pattern or separate run, the copy that is right.
    choices: Vec<usize>,
    /// How much damage the choices imply.
    cost: usize,
    borders: Vec<FilePrefix>,
}

/// For each copy, the first copy that has the same byte. `None` for a zero, as in a missing part.
type Pattern = [Option<u8>; MAX_COPIES];

impl Reassembly {
    pub fn new(from: FilePrefix) -> Self {
        let first = Candidate { choices: Vec::new(), cost: 0, borders: vec![from] };
        Reassembly { patterns: BTreeMap::new(), candidates: vec![first] }
    }

    /// Adds a chunk on which the copies agree. A CRC is linear, so its own checksum is enough.
    pub fn add_equal(&mut self, length: u32, checksum: u32) {
        let zeros = vec![0; length as usize];
        let difference = crc32c_append(0, &zeros) ^ checksum;
        for candidate in &mut self.candidates {
            let (end, of_zeros) = extended(candidate.end(), &zeros);
            candidate.borders.push((end, of_zeros ^ difference));
        }
    }

    /// The copies have the same length.
    pub fn add_different(&mut self, copies: &[Bytes]) {
        let runs = self.indexed_runs(copies);
        for candidate in &mut self.candidates {
            candidate.borders.push(extended(candidate.end(), &candidate.assemble(copies, &runs)));
        }
    }

    /// The checksum at each border between chunks, if a candidate ends with `whole`.
    pub fn borders(self, whole: FilePrefix) -> Option<Vec<FilePrefix>> {
        Some(self.candidates.into_iter().find(|candidate| candidate.end() == whole)?.borders)
    }

    /// The chunk between two known borders.
    pub fn chunk(copies: &[Bytes], from: FilePrefix, to: FilePrefix) -> Option<Bytes> {
        if let Some(intact) = copies.iter().find(|copy| extended(from, copy) == to) {
            return Some(intact.clone());
        }
        let mut search = Reassembly::new(from);
        let runs = search.indexed_runs(copies);
        let mut chunks =
            search.candidates.iter().map(|candidate| candidate.assemble(copies, &runs));
        chunks.find(|chunk| extended(from, chunk) == to).map(Bytes::from)
    }

    /// Adds candidates for each new pattern. Flipped bits in different copies can have the same pattern, so
    /// the first few short runs are decided separately.
    fn indexed_runs(&mut self, copies: &[Bytes]) -> Vec<(Range<usize>, usize)> {
        let mut runs = Vec::new();
        for (range, pattern) in runs_of(copies) {
            let next = self.candidates[0].choices.len();
            let values = pattern.iter().flatten();
            let is_changed = values.clone().min() != values.max();
            let is_separate = is_changed
                && range.len() <= SHORT_BYTES
                && next - self.patterns.len() < MAX_SEPARATE_RUNS;
            let index =
                if is_separate { next } else { *self.patterns.entry(pattern).or_insert(next) };
            if index == next {
                self.branch(pattern, copies.len());
            }
            runs.push((range, index));
        }
        runs
    }

    fn branch(&mut self, pattern: Pattern, copy_count: usize) {
        let (before, values) = (std::mem::take(&mut self.candidates), &pattern[..copy_count]);
        for copy in (0..copy_count).filter(|copy| !values[..*copy].contains(&values[*copy])) {
            let wrong = values.iter().filter(|value| **value != values[copy]);
            // A missing part is more likely than a changed one.
            let cost: usize = wrong.map(|value| if value.is_none() { 1 } else { 2 }).sum();
            for mut candidate in before.iter().cloned() {
                candidate.choices.push(copy);
                candidate.cost += cost;
                self.candidates.push(candidate);
            }
        }
        synod_base::sort::by_key(&mut self.candidates, |candidate| candidate.cost);
        self.candidates.truncate(MAX_CANDIDATES);
    }
}

impl Candidate {
    fn end(&self) -> FilePrefix {
        *self.borders.last().expect("it starts with one")
    }

    fn assemble(&self, copies: &[Bytes], runs: &[(Range<usize>, usize)]) -> Vec<u8> {
        let mut bytes = copies[0].to_vec();
        for (range, pattern) in runs {
            bytes[range.clone()].copy_from_slice(&copies[self.choices[*pattern]][range.clone()]);
        }
        bytes
    }
}

/// The borders of parts with these lengths and checksums. The parts may end before or after the file.
pub(crate) fn borders_of_parts(parts: &[(u32, u32)], whole: FilePrefix) -> Vec<FilePrefix> {
    let mut file = Reassembly::new(FilePrefix::default());
    parts.iter().for_each(|(length, checksum)| file.add_equal(*length, *checksum));
    let borders = file.candidates.remove(0).borders.into_iter();
    borders.filter(|border| border.0 < whole.0).chain([whole]).collect()
}

/// Where the copies differ. A run may include bytes on which they agree.
fn runs_of(copies: &[Bytes]) -> Vec<(Range<usize>, Pattern)> {
    let mut runs: Vec<(Range<usize>, Pattern)> = Vec::new();
    let differs = |at: &usize| copies.iter().any(|copy| copy[*at] != copies[0][*at]);
    for at in (0..copies[0].len()).filter(differs) {
        let mut pattern = Pattern::default();
        for (value, copy) in pattern.iter_mut().zip(copies).filter(|(_, copy)| copy[at] != 0) {
            *value = copies.iter().position(|other| other[at] == copy[at]).map(|first| first as u8);
        }
        match runs.last_mut() {
            Some((range, last)) if *last == pattern && at - range.end <= SHORT_BYTES => {
                range.end = at + 1
            }
            _ => runs.push((at..at + 1, pattern)),
        }
    }
    runs
}

fn extended((length, checksum): FilePrefix, bytes: &[u8]) -> FilePrefix {
    (length + bytes.len() as u64, crc32c_append(checksum, bytes))
}

pub(crate) const MAX_COPIES: usize = 9;
/// Bounds the work, and the chance that a wrong candidate has the right checksum.
const MAX_CANDIDATES: usize = 64;
const MAX_SEPARATE_RUNS: usize = 4;
const SHORT_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: usize = 1500;

    /// Whether the file is recovered. A result must be the original.
    fn recovers(seed: u64, count: usize, damage: impl FnOnce(&mut [Vec<u8>])) -> bool {
        let mut rng = fastrand::Rng::with_seed(seed);
        let file = Vec::from_iter((0..5 * CHUNK).map(|_| rng.u8(..8)));
        let mut copies = vec![file.clone(); count];
        damage(&mut copies);
        let copies_at = |index: usize| {
            Vec::from_iter(
                copies.iter().map(|own| Bytes::from(own[index * CHUNK..][..CHUNK].to_vec())),
            )
        };
        let mut search = Reassembly::new((0, 0));
        for chunk in (0..5).map(copies_at) {
            match chunk.iter().all(|own| *own == chunk[0]) {
                true => search.add_equal(CHUNK as u32, crc32c_append(0, &chunk[0])),
                false => search.add_different(&chunk),
            }
        }
        let Some(borders) = search.borders(extended((0, 0), &file)) else { return false };
        let chunk = |at| Reassembly::chunk(&copies_at(at), borders[at], borders[at + 1]).unwrap();
        assert_eq!(Vec::from_iter((0..5).flat_map(chunk)), file);
        true
    }

    #[test]
    fn adjacent_gaps_that_two_replicas_got_from_the_third_are_filled() {
        for count in [2, 3, 5] {
            assert!(recovers(1, count, |copies| {
                copies[0][1000..2000].fill(0);
                copies[1][2000..3100].fill(0);
                copies[2..].iter_mut().for_each(|copy| copy[..3100].fill(0));
            }));
        }
    }

    #[test]
    fn garbage_in_a_different_part_of_each_copy_is_replaced() {
        for seed in 0..20 {
            assert!(recovers(seed, 3, |copies| {
                let mut rng = fastrand::Rng::with_seed(!seed);
                for (index, copy) in copies.iter_mut().enumerate() {
                    let start = index * 2500 + rng.usize(..1000);
                    rng.fill(&mut copy[start..start + 1400]);
                }
            }));
        }
    }

    #[test]
    fn the_checksum_overrules_a_majority() {
        assert!(recovers(1, 3, |copies| {
            (copies[0][10], copies[1][10], copies[2][5000]) = (99, 99, 99);
        }));
    }

    #[test]
    fn two_copies_with_a_changed_byte_each_repair_each_other() {
        for seed in 0..20 {
            assert!(recovers(seed, 2, |copies| (copies[0][10], copies[1][500]) = (99, 99)));
        }
    }

    #[test]
    fn a_byte_that_no_copy_has_is_not_guessed() {
        assert!(!recovers(1, 3, |copies| {
            (copies[0][10], copies[1][10], copies[2][10]) = (97, 98, 99);
        }));
    }
}

//! From elements to registers, and from registers to a count. Hash and estimator are those that Redis has
//! chosen, so that its sketches can be added to and give the same numbers.

use std::f64::consts::LOG2_E;
use std::iter::successors;

const INDEX_BITS: usize = 14;
const OTHER_BITS: usize = 64 - INDEX_BITS;
pub(super) const REGISTERS: usize = 1 << INDEX_BITS;

const SEED: u64 = 0xadc8_3b19;

/// Later terms of the series below are too small for a double.
const TERMS: i32 = 64;

/// An element's register, and the value that it has at least from now on.
pub(super) fn observe(element: &[u8]) -> (u16, u8) {
    let hash = murmur(element);
    let zeros = (hash >> INDEX_BITS).trailing_zeros().min(OTHER_BITS as u32);
    ((hash % REGISTERS as u64) as u16, zeros as u8 + 1)
}

/// Austin Appleby's MurmurHash64A.
fn murmur(bytes: &[u8]) -> u64 {
    let times = |number: u64| number.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |number: u64| number ^ (number >> 47);
    let hash = bytes.chunks(8).fold(SEED ^ times(bytes.len() as u64), |hash, chunk| {
        let word = chunk.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        times(hash ^ if chunk.len() == 8 { times(fold(times(word))) } else { word })
    });
    fold(times(fold(hash)))
}

/// By Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017).
pub(super) fn estimate(values: &[u8]) -> i64 {
    let mut counts = [0u32; 64];
    values.iter().for_each(|value| counts[usize::from(*value)] += 1);
    let shares = counts.map(|count| f64::from(count) / REGISTERS as f64);
    let saturated = tau(1.0 - shares[OTHER_BITS + 1]);
    let weight = shares[1..=OTHER_BITS].iter().rfold(saturated, |sum, share| (sum + share) / 2.0);
    (LOG2_E / 2.0 * REGISTERS as f64 / (weight + sigma(shares[0]))).round() as i64
}

/// x + Σ x^(2^k) · 2^(k-1), from k = 1.
fn sigma(x: f64) -> f64 {
    let powers = successors(Some(x * x), |power| Some(power * power));
    (1..TERMS).zip(powers).fold(x, |sum, (k, power)| sum + power * 2f64.powi(k - 1))
}

/// (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3, likewise.
fn tau(x: f64) -> f64 {
    let roots = successors(Some(x.sqrt()), |root| Some(root.sqrt()));
    let terms = (1..TERMS).zip(roots).map(|(k, root)| (1.0 - root).powi(2) * 2f64.powi(-k));
    terms.fold(1.0 - x, |rest, term| rest - term) / 3.0
}

//! Random changes to an input, and random ways to split it into reads.

use std::ops::Range;

use fastrand::Rng;

use crate::Target;

/// Splits an input into pieces that are not empty. The same input is always split in the same way.
pub fn split(mut input: &[u8]) -> Vec<&[u8]> {
    let seed = input.iter().fold(0_u64, |sum, byte| sum.rotate_left(7) ^ u64::from(*byte));
    let (mut rng, mut pieces) = (Rng::with_seed(seed), Vec::new());
    let max_bytes = if input.len() > 1024 { input.len() / 4 } else { [1, 4, 40][rng.usize(..3)] };
    while !input.is_empty() {
        pieces.extend(input.split_off(..rng.usize(1..=max_bytes.min(input.len()))));
    }
    pieces
}

/// Makes one change. `other` is another input of the corpus.
pub(crate) fn mutate(input: &mut Vec<u8>, other: &[u8], target: &Target, rng: &mut Rng) {
    let range = random_range(input, rng);
    let new = match rng.u8(..12) {
        0 => Vec::new(),
        1 => vec![rng.u8(..)],
        2 => rng.choice(NUMBERS).map_or(Vec::new(), |number| number.to_vec()),
        3..=5 => rng.choice(&target.dictionary).map_or(Vec::new(), |word| word.to_vec()),
        6 | 7 => other[random_range(other, rng)].to_vec(),
        8 => return repeat(input, range, target.max_input_bytes, rng),
        9 => {
            input.truncate(range.start);
            let from = if rng.bool() { other.len() } else { random_range(other, rng).start };
            return input.extend_from_slice(&other[from..]);
        }
        _ => {
            if let Some(byte) = input.get_mut(range.start) {
                let step = byte.wrapping_add_signed(rng.i8(-4..=4));
                *byte = if rng.bool() { step } else { *byte ^ (1 << rng.u8(..8)) };
            }
            return;
        }
    };
    // Insert, overwrite, or replace the range.
    let end = [range.start, input.len().min(range.start + new.len()), range.end][rng.usize(..3)];
    *input = [&input[..range.start], &new[..], &input[end..]].concat();
}

/// Repeats a range, and sometimes a later one as often, which nests what is between them.
fn repeat(input: &mut Vec<u8>, first: Range<usize>, max_bytes: usize, rng: &mut Rng) {
    let rest = input.split_off(first.end);
    let second = if rng.bool() { random_range(&rest, rng) } else { 0..0 };
    let count = match rng.u8(..64) {
        0 => usize::MAX,
        1..8 => rng.usize(..130),
        _ => rng.usize(1..4),
    };
    let room = max_bytes.saturating_sub(input.len() + rest.len());
    let count = count.min(room / (first.len() + second.len()).max(1));
    let (before, after) = rest.split_at(second.end);
    let (opening, closing) = (input[first].repeat(count), rest[second].repeat(count));
    *input = [&input[..], &opening[..], before, &closing[..], after].concat();
}

/// Half of the ranges cut no word.
fn random_range(input: &[u8], rng: &mut Rng) -> Range<usize> {
    let (start, max_bytes) = (rng.usize(..=input.len()), 1_usize << rng.u8(..7));
    let (end, keeps_words) = (input.len().min(start + rng.usize(1..=max_bytes)), rng.bool());
    let is_in_word = |byte: &&u8| keeps_words && byte.is_ascii_alphanumeric();
    let after_word = |at: usize| at + input[at..].iter().take_while(is_in_word).count();
    after_word(start)..after_word(end)
}

/// Boundary values as integers of either byte order, as varints, and as text.
const NUMBERS: &[&[u8]] = &[
    &[0],
    &[0; 2],
    &[0; 4],
    &[0xff],
    &[0xff; 2],
    &[0xff; 4],
    &[0xff; 8],
    b"\x7f\xff",
    b"\x7f\xff\xff\xff",
    b"\x7f\xff\xff\xff\xff\xff\xff\xff",
    b"\x80\0\0\0",
    b"\x80\0\0\0\0\0\0\0",
    b"\0\x05\0\0",
    b"\x01\0\0\x01",
    b"\xff\xff\xff\x7f",
    b"\xfe\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"0",
    b"-1",
    b"65536",
    b"100000000",
    b"2147483647",
    b"4294967296",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"18446744073709551615",
    b"170141183460469231731687303715884105727",
    b"-170141183460469231731687303715884105728",
];

//! A Bloom filter of task IDs, as text. A bundle has one in its key, so that a lookup reads only the bundle
//! with its task. With 12 bits per ID, it wrongly admits about one ID in 300.

use synod_base::checksum::crc32c;

use crate::record::TaskRecord;

pub(crate) fn encode(tasks: &[TaskRecord]) -> Vec<u8> {
    let mut digits = vec![0_u8; tasks.len() * 2];
    for task in tasks {
        for (index, mask) in bits_of(&task.id, digits.len()) {
            digits[index] |= mask;
        }
    }
    digits.into_iter().map(|digit| DIGITS[usize::from(digit)]).collect()
}

/// An empty filter admits every ID.
pub(crate) fn admits(filter: &[u8], id: &str) -> bool {
    let is_set = |(index, mask): (usize, u8)| {
        let digit = DIGITS.iter().position(|digit| *digit == filter[index]);
        digit.is_none_or(|digit| digit as u8 & mask != 0)
    };
    filter.is_empty() || bits_of(id, filter.len()).into_iter().all(is_set)
}

/// The index of a digit, and one of its six bits. Filters are stored, so this must never change.
fn bits_of(id: &str, digit_count: usize) -> [(usize, u8); 8] {
    let mut state = u64::from(crc32c(id.as_bytes()));
    std::array::from_fn(|_| {
        state = state.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(1);
        let bit = (state >> 32) as usize % (digit_count * 6);
        (bit / 6, 1 << (bit % 6))
    })
}

const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_admits_its_ids_and_few_others() {
        let task = |number: u32| TaskRecord { id: format!("order-{number}"), ..Default::default() };
        let filter = encode(&Vec::from_iter((0..100).map(task)));
        assert!((0..100).all(|number| admits(&filter, &task(number).id)));
        assert!((100..10_100).filter(|number| admits(&filter, &task(*number).id)).count() < 100);
        assert_eq!(encode(&[task(1), task(2), task(3)]), b"YaKPWj");
    }
}

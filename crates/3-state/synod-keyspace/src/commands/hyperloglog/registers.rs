//! [`Registers`], and their two forms.
//!
//! Dense: six bits each, the lowest first. Sparse: runs, all of whose numbers are stored less one. `00nnnnnn`
//! and `01nnnnnn nnnnnnnn` are so many zeros; `1vvvvvnn` is so many of that value.

use super::HEADER_BYTES;
use super::math::REGISTERS;

pub(super) const DENSE_BYTES: usize = REGISTERS * 6 / 8;

/// By the default of `hll-sparse-max-bytes`.
const MAX_SPARSE_BYTES: usize = 3000 - HEADER_BYTES;
const MAX_SPARSE_VALUE: u8 = 32;

pub(super) enum Registers {
    /// Those that are not zero, by their indexes.
    Sparse(Vec<(u16, u8)>),
    /// As they are stored.
    Dense(Vec<u8>),
}

impl Registers {
    /// `None` unless the runs are exactly all registers.
    pub fn of_sparse(mut bytes: &[u8]) -> Option<Registers> {
        let (mut set, mut next) = (Vec::with_capacity(bytes.len()), 0);
        while usize::from(next) < REGISTERS {
            let code = *bytes.split_off_first()?;
            match code >> 6 {
                0 => next += u16::from(code) + 1,
                1 => next += u16::from_be_bytes([code & 63, *bytes.split_off_first()?]) + 1,
                _ => {
                    for _ in 0..=code & 3 {
                        set.push((next, (code >> 2 & 31) + 1));
                        next += 1;
                    }
                }
            }
        }
        (usize::from(next) == REGISTERS && bytes.is_empty()).then_some(Registers::Sparse(set))
    }

    /// Returns whether the register changed.
    pub fn raise(&mut self, index: u16, value: u8) -> bool {
        match self {
            Registers::Dense(bytes) => return raise_dense(bytes, index, value),
            Registers::Sparse(set) => match set.binary_search_by_key(&index, |one| one.0) {
                Ok(at) if set[at].1 >= value => return false,
                Ok(at) => set[at].1 = value,
                Err(at) => set.insert(at, (index, value)),
            },
        }
        true
    }

    /// Takes the maximum per register. `values` has one byte per register.
    pub fn merge_into(&self, values: &mut [u8]) {
        match self {
            Registers::Sparse(set) => {
                for &(index, value) in set {
                    values[usize::from(index)] = values[usize::from(index)].max(value);
                }
            }
            Registers::Dense(bytes) => {
                for ([a, b, c, d], &[x, y, z]) in
                    values.as_chunks_mut().0.iter_mut().zip(bytes.as_chunks().0)
                {
                    *a = (x & 63).max(*a);
                    *b = ((x >> 6 | y << 2) & 63).max(*b);
                    *c = ((y >> 4 | z << 4) & 63).max(*c);
                    *d = (z >> 2).max(*d);
                }
            }
        }
    }

    /// Encodes as dense if the registers were dense or no longer fit the sparse form. The length shows
    /// which.
    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Registers::Dense(bytes) => bytes,
            Registers::Sparse(set) => sparse_bytes(&set).unwrap_or_else(|| {
                let mut bytes = vec![0; DENSE_BYTES];
                for (index, value) in set {
                    raise_dense(&mut bytes, index, value);
                }
                bytes
            }),
        }
    }
}

fn raise_dense(bytes: &mut [u8], index: u16, value: u8) -> bool {
    let (three, shift) = (&mut bytes[usize::from(index / 4 * 3)..][..3], index % 4 * 6);
    let four = u32::from_le_bytes([three[0], three[1], three[2], 0]);
    let more = u32::from(value).saturating_sub(four >> shift & 63);
    three.copy_from_slice(&(four + (more << shift)).to_le_bytes()[..3]);
    more > 0
}

fn sparse_bytes(set: &[(u16, u8)]) -> Option<Vec<u8>> {
    let (mut bytes, mut next) = (Vec::new(), 0);
    for run in set.chunk_by(|a, b| (a.0 + 1, a.1) == *b).flat_map(|run| run.chunks(4)) {
        let (index, value) = Some(run[0]).filter(|(_, value)| *value <= MAX_SPARSE_VALUE)?;
        put_zeros(&mut bytes, index - next);
        bytes.push(0x80 | (value - 1) << 2 | (run.len() as u8 - 1));
        next = index + run.len() as u16;
    }
    put_zeros(&mut bytes, REGISTERS as u16 - next);
    (bytes.len() <= MAX_SPARSE_BYTES).then_some(bytes)
}

fn put_zeros(bytes: &mut Vec<u8>, count: u16) {
    match count {
        0 => {}
        1..=64 => bytes.push(count as u8 - 1),
        _ => bytes.extend((0x4000 | (count - 1)).to_be_bytes()),
    }
}

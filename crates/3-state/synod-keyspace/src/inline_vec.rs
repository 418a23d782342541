//! [`InlineVec`]: a vector that needs no allocation while it is short. A write to a collection builds
//! several keys, entries and paths that it drops at once.

use std::ops::{Deref, DerefMut};

/// Moves to the heap when it exceeds `N` items.
pub(crate) enum InlineVec<T, const N: usize> {
    Inline { length: usize, items: [T; N] },
    Heap(Vec<T>),
}

/// Has room for a score and a UUID in text form.
pub(crate) type InlineBytes = InlineVec<u8, 64>;

impl<T: Copy + Default, const N: usize> InlineVec<T, N> {
    #[inline]
    pub fn empty() -> Self {
        Self::Inline { length: 0, items: [T::default(); N] }
    }

    #[inline(always)]
    pub fn from_parts(parts: &[&[T]]) -> Self {
        if parts.iter().map(|part| part.len()).sum::<usize>() > N {
            return Self::Heap(parts.concat());
        }
        let (mut length, mut items) = (0_usize, [T::default(); N]);
        for part in parts {
            items[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        Self::Inline { length, items }
    }

    #[inline]
    pub fn push(&mut self, item: T) {
        match self {
            Self::Inline { length, items } if *length < N => {
                items[*length] = item;
                *length += 1;
            }
            Self::Inline { items, .. } => {
                let all: Vec<T> = items.iter().copied().chain([item]).collect();
                *self = Self::Heap(all);
            }
            Self::Heap(items) => items.push(item),
        }
    }

    pub fn pop(&mut self) -> Option<T> {
        match self {
            Self::Inline { length, items } => {
                *length = length.checked_sub(1)?;
                Some(items[*length])
            }
            Self::Heap(items) => items.pop(),
        }
    }
}

impl<T, const N: usize> Deref for InlineVec<T, N> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        match self {
            Self::Inline { length, items } => &items[..*length],
            Self::Heap(items) => items.as_slice(),
        }
    }
}

impl<T, const N: usize> DerefMut for InlineVec<T, N> {
    #[inline]
    fn deref_mut(&mut self) -> &mut [T] {
        match self {
            Self::Inline { length, items } => &mut items[..*length],
            Self::Heap(items) => items.as_mut_slice(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_holds_what_a_vector_holds_below_and_above_its_inline_capacity() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let mut model: Vec<u8> = (0..rng.u8(..7)).collect();
            let (front, back) = model.split_at(rng.usize(..=model.len()));
            let mut own = InlineVec::<u8, 4>::from_parts(&[front, back]);
            for item in 10..30 {
                if rng.bool() {
                    own.push(item);
                    model.push(item);
                } else {
                    assert_eq!(own.pop(), model.pop());
                }
                own.reverse();
                model.reverse();
                assert_eq!(own.to_vec(), model);
            }
        }
    }
}

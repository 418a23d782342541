//! The encoding of elements, on disk and between sites.
//!
//! An element is a count and its shares. A share is a byte of flags and the fields that they announce, in the
//! order of the flags. A site ID has eight bytes, and all other numbers are varints.

use bytes::Bytes;

use super::Amount;
use super::element::{Element, Share};
use crate::patch::{put_bytes, put_varint, take_bytes, take_varint};

/// `site` and `first`. Without it, they are those of the previous share, as after a `SET`.
const HAS_ID: u8 = 1;
/// `value` and `time_ms`.
const HAS_VALUE: u8 = 2;
/// `last - first` and `sum`.
const HAS_SUM: u8 = 4;
/// `last - cut`, and `cut_sum` unless that is 0.
const HAS_CUT: u8 = 8;

pub(crate) fn encode_elements(elements: &[&Element], out: &mut Vec<u8>) {
    let mut previous = None;
    for element in elements {
        put_varint(out, element.0.len() as u64);
        for share in &element.0 {
            let (at, id) = (out.len(), (share.site, share.first));
            out.push(0);
            if previous.replace(id) != Some(id) {
                out[at] |= HAS_ID;
                out.extend_from_slice(&share.site.to_le_bytes());
                put_varint(out, share.first);
            }
            if let Some(value) = &share.value {
                out[at] |= HAS_VALUE;
                put_bytes(out, value);
                put_varint(out, share.time_ms);
            }
            if share.last > share.first || share.sum != Amount::ZERO {
                out[at] |= HAS_SUM;
                put_varint(out, share.last - share.first);
                put_amount(out, share.sum);
            }
            if share.cut > 0 {
                out[at] |= HAS_CUT;
                put_varint(out, share.last - share.cut);
                if share.cut < share.last {
                    put_amount(out, share.cut_sum);
                }
            }
        }
    }
}

/// `None` unless the input is exactly `N` valid elements.
pub(crate) fn decode_elements<const N: usize>(mut input: &[u8]) -> Option<[Element; N]> {
    let (mut elements, mut previous) = (std::array::from_fn(|_| Element::default()), None);
    for element in &mut elements {
        for _ in 0..take_varint(&mut input)? {
            let share = take_share(&mut input, previous)?;
            previous = Some((share.site, share.first));
            element.0.last().is_none_or(|last| last.site < share.site).then_some(())?;
            element.0.push(share);
        }
    }
    input.is_empty().then_some(elements)
}

fn take_share(input: &mut &[u8], previous: Option<(u64, u64)>) -> Option<Share> {
    let flags = *input.split_off_first().filter(|flags| **flags < 2 * HAS_CUT)?;
    let (site, first) = match flags & HAS_ID {
        0 => previous?,
        _ => (u64::from_le_bytes(input.split_off(..8)?.try_into().ok()?), take_varint(input)?),
    };
    let mut share = Share { site, first, last: first, ..Share::default() };
    if flags & HAS_VALUE != 0 {
        share.value = Some(Bytes::copy_from_slice(take_bytes(input)?));
        share.time_ms = take_varint(input)?;
    }
    if flags & HAS_SUM != 0 {
        (share.last, share.sum) = (first.checked_add(take_varint(input)?)?, take_amount(input)?);
    }
    if flags & HAS_CUT != 0 {
        let cut = share.last.checked_sub(take_varint(input)?);
        share.cut = cut.filter(|cut| *cut >= first && share.value.is_none())?;
        share.cut_sum = if share.cut < share.last { take_amount(input)? } else { share.sum };
    }
    (first > 0).then_some(share)
}

fn put_amount(out: &mut Vec<u8>, amount: Amount) {
    let (low, high) = amount.halves();
    put_varint(out, low);
    put_varint(out, high);
}

fn take_amount(input: &mut &[u8]) -> Option<Amount> {
    Some(Amount::from_halves((take_varint(input)?, take_varint(input)?)))
}

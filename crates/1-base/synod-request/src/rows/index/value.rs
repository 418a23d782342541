//! Encodes the value of a field, so that the bytes sort as the values do and none is a prefix of another.
//!
//! The order is null, false, true, numbers, strings. Numbers compare exactly, as decimals. A long value is
//! cut. It still compares correctly with every whole value, and only those can be searched for.

use super::json::unescape;

/// The bits of a value's first byte that give its JSON type.
pub(super) const TYPE_BITS: u8 = 0xf0;

/// The bytes of a string, or digits of a number, that an entry keeps.
pub(super) const MAX_TEXT_BYTES: usize = 512;

/// Appends a valid string, number or literal. Returns whether it is whole.
pub(super) fn encode(scalar: &[u8], out: &mut Vec<u8>) -> bool {
    match scalar {
        b"null" => out.push(NULL),
        b"false" => out.push(FALSE),
        b"true" => out.push(TRUE),
        [b'"', ..] => {
            out.push(STRING);
            return encode_text(&unescape(scalar), out);
        }
        _ => return encode_number(scalar, out),
    }
    true
}

/// What follows the first value.
pub(super) fn skip(encoded: &[u8]) -> Option<&[u8]> {
    let (text, inversion) = match encoded.split_first()? {
        (&STRING, text) => (text, 0),
        (&POSITIVE, rest) => (rest.get(size_of::<i16>()..)?, 0),
        (&NEGATIVE, rest) => (rest.get(size_of::<i16>()..)?, u8::MAX),
        (_, rest) => return Some(rest),
    };
    Some(&text[text.iter().position(|byte| (byte ^ inversion) <= CUT)? + 1..])
}

/// The number is `0.DIGITS * 10^exponent`, where neither the first nor the last digit is 0.
fn encode_number(number: &[u8], out: &mut Vec<u8>) -> bool {
    let mut parts = number.split(|byte| b"eE".contains(byte));
    let (mantissa, power) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let digits = Vec::from_iter(digits_of(mantissa));
    let is_significant = |digit: &u8| *digit != b'0';
    let (Some(first), Some(last)) =
        (digits.iter().position(is_significant), digits.iter().rposition(is_significant))
    else {
        out.push(ZERO);
        return true;
    };
    let whole_digits = digits_of(mantissa.split(|byte| *byte == b'.').next().unwrap_or_default());
    let size = digits_of(power)
        .fold(0, |size: i64, digit| (size * 10 + i64::from(digit - b'0')).min(i32::MAX.into()));
    let power = if power.starts_with(b"-") { -size } else { size };
    let exponent = power + whole_digits.count() as i64 - first as i64;
    let stored = exponent.clamp(i16::MIN.into(), i16::MAX.into()) as i16;

    let is_negative = mantissa.starts_with(b"-");
    out.push(if is_negative { NEGATIVE } else { POSITIVE });
    let start = out.len();
    out.extend((stored ^ i16::MIN).to_be_bytes());
    let has_all_digits = encode_text(&digits[first..=last], out);
    if is_negative {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    has_all_digits && stored != i16::MIN && stored != i16::MAX
}

fn digits_of(text: &[u8]) -> impl Iterator<Item = u8> {
    text.iter().copied().filter(u8::is_ascii_digit)
}

/// No byte of UTF-8 exceeds 0xf4, so adding 2 makes room for the two endings.
fn encode_text(text: &[u8], out: &mut Vec<u8>) -> bool {
    let is_whole = text.len() <= MAX_TEXT_BYTES;
    out.extend(text.iter().take(MAX_TEXT_BYTES).map(|byte| byte + 2));
    out.push(if is_whole { END } else { CUT });
    is_whole
}

const NULL: u8 = 0x10;
const FALSE: u8 = 0x20;
const TRUE: u8 = 0x21;
const NEGATIVE: u8 = 0x30;
const ZERO: u8 = 0x31;
const POSITIVE: u8 = 0x32;
const STRING: u8 = 0x40;

const END: u8 = 0;
const CUT: u8 = 1;

//! Exact decimal arithmetic with the servers' rules for scale and rounding.

use std::cmp::Ordering;
use std::fmt;
use std::iter::repeat_n;

/// Servers compute in words of this many digits.
const WORD_DIGITS: usize = 9;

#[derive(Clone, Debug)]
pub(crate) struct Decimal {
    /// Never set for zero.
    is_negative: bool,
    /// The least significant first, without leading zeros.
    digits: Vec<u8>,
    scale: usize,
    /// The scale of its SQL type. A quotient has more digits than that until it is sent or compared.
    pub declared_scale: usize,
}

impl Decimal {
    fn new(is_negative: bool, mut digits: Vec<u8>, scale: usize, declared_scale: usize) -> Self {
        trim(&mut digits);
        Decimal { is_negative: is_negative && !digits.is_empty(), digits, scale, declared_scale }
    }

    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = text.strip_prefix(b"-").unwrap_or(text).splitn(2, |byte| *byte == b'.');
        let (whole, fraction) = (parts.next()?, parts.next().unwrap_or_default());
        let digits = whole
            .iter()
            .chain(fraction)
            .rev()
            .map(|byte| byte.is_ascii_digit().then(|| byte - b'0'));
        let (digits, scale) = (digits.collect::<Option<Vec<_>>>()?, fraction.len());
        // The servers' own buffers have nine words.
        (1..=9 * WORD_DIGITS)
            .contains(&digits.len())
            .then(|| Decimal::new(text[0] == b'-', digits, scale, scale))
    }

    pub fn from_integer(value: i128) -> Self {
        let digits =
            value.unsigned_abs().to_string().bytes().rev().map(|byte| byte - b'0').collect();
        Decimal::new(value < 0, digits, 0, 0)
    }

    pub fn precision(&self) -> usize {
        self.digits.len().max(self.scale)
    }

    /// The digits at a scale that is at least its own.
    fn digits_at(&self, scale: usize) -> Vec<u8> {
        let zeros = if self.digits.is_empty() { 0 } else { scale - self.scale };
        repeat_n(0, zeros).chain(self.digits.iter().copied()).collect()
    }

    pub fn negated(self) -> Self {
        Decimal::new(!self.is_negative, self.digits, self.scale, self.declared_scale)
    }

    pub fn compare(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        let order = match self.scale == other.scale {
            true => compare(&self.digits, &other.digits),
            false => compare(&self.digits_at(scale), &other.digits_at(scale)),
        };
        other.is_negative.cmp(&self.is_negative).then(if self.is_negative {
            order.reverse()
        } else {
            order
        })
    }

    pub fn plus(&self, other: &Self) -> Self {
        let scale = self.scale.max(other.scale);
        let (a, b) = (self.digits_at(scale), other.digits_at(scale));
        let (mut larger, smaller, is_negative) = match compare(&a, &b) {
            Ordering::Less => (b, a, other.is_negative),
            _ => (a, b, self.is_negative),
        };
        add_multiple(
            &mut larger,
            &smaller,
            if self.is_negative == other.is_negative { 1 } else { -1 },
        );
        Decimal::new(is_negative, larger, scale, self.declared_scale.max(other.declared_scale))
    }

    pub fn times(&self, other: &Self) -> Self {
        let mut product = Vec::new();
        for digit in other.digits.iter().rev() {
            product.insert(0, 0);
            add_multiple(&mut product, &self.digits, (*digit).into());
        }
        let declared_scale = self.declared_scale + other.declared_scale;
        Decimal::new(
            self.is_negative != other.is_negative,
            product,
            self.scale + other.scale,
            declared_scale,
        )
    }

    /// The quotient, cut off after whole words. `None` for a division by zero.
    pub fn divided(&self, divisor: &Self, increment: usize) -> Option<Self> {
        divisor.digits.first()?;
        let words = |scale: usize| scale.next_multiple_of(WORD_DIGITS);
        let scale = words(self.scale + divisor.scale + increment)
            .max(words(self.scale) + words(divisor.scale));
        let (mut digits, mut remainder) = (self.digits_at(scale + divisor.scale), Vec::new());
        for digit in digits.iter_mut().rev() {
            remainder.insert(0, std::mem::take(digit));
            trim(&mut remainder);
            while compare(&remainder, &divisor.digits).is_ge() {
                add_multiple(&mut remainder, &divisor.digits, -1);
                *digit += 1;
            }
        }
        let is_negative = self.is_negative != divisor.is_negative;
        Some(Decimal::new(is_negative, digits, scale, self.declared_scale + increment))
    }

    /// Rounds halves away from zero.
    pub fn rounded(&self, scale: usize) -> Self {
        if scale >= self.scale {
            return Decimal::new(self.is_negative, self.digits_at(scale), scale, scale);
        }
        let dropped = self.scale - scale;
        let mut digits = self.digits.get(dropped..).unwrap_or_default().to_vec();
        if self.digits.get(dropped - 1).is_some_and(|digit| *digit >= 5) {
            add_multiple(&mut digits, &[1], 1);
        }
        Decimal::new(self.is_negative, digits, scale, scale)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::from(if self.is_negative { "-" } else { "" });
        for position in (0..self.digits.len().max(self.scale + 1)).rev() {
            text.extend((position + 1 == self.scale).then_some('.'));
            text.push((b'0' + self.digits.get(position).unwrap_or(&0)).into());
        }
        out.write_str(&text)
    }
}

fn compare(a: &[u8], b: &[u8]) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.iter().rev().cmp(b.iter().rev()))
}

/// Adds `factor` times `other`. The factor is at most 9, and the result is not negative.
fn add_multiple(sum: &mut Vec<u8>, other: &[u8], factor: i32) {
    sum.resize(sum.len().max(other.len()) + 1, 0);
    let mut carry = 0;
    for (position, digit) in sum.iter_mut().enumerate() {
        let value =
            carry + i32::from(*digit) + factor * i32::from(*other.get(position).unwrap_or(&0));
        (*digit, carry) = (value.rem_euclid(10) as u8, value.div_euclid(10));
    }
    trim(sum);
}

fn trim(digits: &mut Vec<u8>) {
    while digits.pop_if(|digit| *digit == 0).is_some() {}
}

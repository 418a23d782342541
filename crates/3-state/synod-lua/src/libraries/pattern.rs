//! [`Pattern`]: Lua's patterns, matched without recursion and paid for step by step.
//!
//! A pattern has no alternatives, so it is a flat list of items, and going back only means giving one
//! repetition another length. Captures need no undoing: the items after it set theirs again.

use std::ops::Range;

use mlua::{Result, Value};

use crate::call::Call;
use crate::meter::VALUE;

const MAX_CAPTURES: usize = 32;
const MAX_ITEMS: usize = 1 << 20;

/// The steps of trying an item, and of testing a byte.
const TRY: usize = 12;
const TEST: usize = 4;

#[derive(Clone, Copy)]
enum Class<'a> {
    Any,
    Byte(u8),
    Escaped(u8),
    /// What stands between the brackets.
    Set(&'a [u8]),
}

#[derive(Clone, Copy)]
enum Item<'a> {
    One(Class<'a>),
    Greedy {
        class: Class<'a>,
        least: usize,
        most: usize,
    },
    Lazy(Class<'a>),
    Open(usize),
    Close(usize),
    Again(usize),
    Balanced(u8, u8),
    Frontier(Class<'a>),
    End,
    /// Lua only complains when a match gets this far.
    Malformed(&'static str),
}

struct Capture {
    span: Range<usize>,
    is_position: bool,
    is_closed: bool,
}

/// A repetition that ends at `end` for now, and may end as early as `earliest`.
struct BacktrackPoint {
    item: usize,
    end: usize,
    earliest: usize,
}

/// A pattern, a text, and the captures of the latest match.
pub struct Pattern<'a> {
    pub is_anchored: bool,
    call: &'a Call<'a>,
    text: &'a [u8],
    items: Vec<Item<'a>>,
    captures: Vec<Capture>,
    choices: Vec<BacktrackPoint>,
}

impl<'a> Pattern<'a> {
    pub fn new(call: &'a Call, text: &'a [u8], source: &'a [u8]) -> Result<Self> {
        call.meter.charge(VALUE + source.len() * 2 * TRY)?;
        let mut rest = super::until_nul(source);
        let is_anchored = skip(&mut rest, b"^");
        let (items, captures, choices) = Default::default();
        let mut pattern = Pattern { is_anchored, call, text, items, captures, choices };
        while !rest.is_empty() && !matches!(pattern.items.last(), Some(Item::Malformed(_))) {
            let item = pattern.read_item(&mut rest).unwrap_or_else(Item::Malformed);
            pattern.items.push(item);
        }
        Ok(pattern)
    }

    fn read_item(&mut self, rest: &mut &'a [u8]) -> Parsed<Item<'a>> {
        let (item, length) = match **rest {
            _ if self.items.len() == MAX_ITEMS => return Err("pattern too complex"),
            [b'(', ..] if self.captures.len() == MAX_CAPTURES => return Err("too many captures"),
            [b'(', ..] => {
                let is_position = rest.starts_with(b"()");
                self.captures.push(Capture { span: 0..0, is_position, is_closed: false });
                (Item::Open(self.captures.len() - 1), 1)
            }
            [b')', ..] => {
                let open = self.captures.iter().rposition(|capture| !capture.is_closed);
                let open = open.ok_or("invalid pattern capture")?;
                self.captures[open].is_closed = true;
                (Item::Close(open), 1)
            }
            [b'$'] => (Item::End, 1),
            [b'%', b'b', open, close, ..] => (Item::Balanced(open, close), 4),
            [b'%', b'b', ..] => return Err("unbalanced pattern"),
            [b'%', b'f', b'[', ..] => {
                let (class, length) = read_class(&rest[2..])?;
                (Item::Frontier(class), 2 + length)
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
            [b'%', digit @ b'0'..=b'9', ..] => {
                let index = usize::from(digit.wrapping_sub(b'1'));
                let closed = self.captures.get(index).filter(|capture| capture.is_closed);
                closed.ok_or("invalid capture index")?;
                (Item::Again(index), 2)
            }
            _ => {
                let (class, length) = read_class(rest)?;
                let greedy = |least, most| (Item::Greedy { class, least, most }, length + 1);
                match rest.get(length) {
                    Some(b'?') => greedy(0, 1),
                    Some(b'*') => greedy(0, usize::MAX),
                    Some(b'+') => greedy(1, usize::MAX),
                    Some(b'-') => (Item::Lazy(class), length + 1),
                    _ => (Item::One(class), length),
                }
            }
        };
        *rest = &rest[length..];
        Ok(item)
    }

    /// The first match that begins at `from` or later.
    pub fn find(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        for start in from..=self.text.len() {
            match self.match_at(start)? {
                Some(end) => return Ok(Some(start..end)),
                None if self.is_anchored => break,
                None => {}
            }
        }
        Ok(None)
    }

    pub fn capture_count(&self) -> usize {
        self.captures.len()
    }

    /// Where there are no captures, the whole match is the first.
    pub fn capture(&self, index: usize, whole: &Range<usize>) -> Result<Value> {
        match self.captures.get(index) {
            None if index == 0 => self.call.string(&self.text[whole.clone()]),
            None => Err(self.call.error("invalid capture index")),
            Some(Capture { is_closed: false, .. }) => Err(self.call.error("unfinished capture")),
            Some(Capture { is_position: true, span, .. }) => {
                Ok(Value::Integer(span.end as i64 + 1))
            }
            Some(Capture { span, .. }) => self.call.string(&self.text[span.clone()]),
        }
    }

    fn match_at(&mut self, mut at: usize) -> Result<Option<usize>> {
        self.choices.clear();
        let mut item = 0;
        while item < self.items.len() {
            (item, at) = match self.advance(item, at)? {
                Some(end) => (item + 1, end),
                None => match self.backtrack()? {
                    Some(next) => next,
                    None => return Ok(None),
                },
            };
        }
        Ok(Some(at))
    }

    /// Where the item ends if it begins here.
    fn advance(&mut self, item: usize, at: usize) -> Result<Option<usize>> {
        self.call.meter.charge(TRY)?;
        let rest = &self.text[at..];
        let length = match self.items[item] {
            Item::One(class) => self.test(class, rest.first())?.then_some(1),
            Item::Greedy { class, least, most } => {
                let mut length = 0;
                while length < most && self.test(class, rest.get(length))? {
                    length += 1;
                }
                self.choices.push(BacktrackPoint { item, end: at + length, earliest: at + least });
                (length >= least).then_some(length)
            }
            Item::Lazy(_) => {
                self.choices.push(BacktrackPoint { item, end: at, earliest: at });
                Some(0)
            }
            Item::Open(index) => {
                self.captures[index].span.start = at;
                Some(0)
            }
            Item::Close(index) => {
                self.captures[index].span.end = at;
                Some(0)
            }
            Item::Again(index) => {
                let Capture { span, is_position, .. } = &self.captures[index];
                self.call.meter.charge(span.len() / 8)?;
                (!is_position && rest.starts_with(&self.text[span.clone()])).then_some(span.len())
            }
            Item::Balanced(open, _) if rest.first() != Some(&open) => None,
            Item::Balanced(open, close) => {
                let mut depth = 1;
                let inside = rest[1..].iter().position(|&byte| {
                    depth += if byte == close { -1 } else { i64::from(byte == open) };
                    depth == 0
                });
                self.call.meter.charge(inside.unwrap_or(rest.len()) * TEST)?;
                inside.map(|inside| inside + 2)
            }
            Item::Frontier(class) => {
                let was_inside = self.test(class, self.text[..at].last().or(Some(&0)))?;
                (!was_inside && self.test(class, rest.first().or(Some(&0)))?).then_some(0)
            }
            Item::End => rest.is_empty().then_some(0),
            Item::Malformed(why) => return Err(self.call.error(why)),
        };
        Ok(length.map(|length| at + length))
    }

    /// The item and the place to go on from, after the latest repetition that can have another length.
    fn backtrack(&mut self) -> Result<Option<(usize, usize)>> {
        while let Some(BacktrackPoint { item, end, earliest }) = self.choices.pop() {
            let end = match self.items[item] {
                Item::Lazy(class) if self.test(class, self.text.get(end))? => end + 1,
                Item::Greedy { .. } if end > earliest => end - 1,
                _ => continue,
            };
            self.choices.push(BacktrackPoint { item, end, earliest });
            return Ok(Some((item + 1, end)));
        }
        Ok(None)
    }

    fn test(&self, class: Class, byte: Option<&u8>) -> Result<bool> {
        self.call
            .meter
            .charge(TEST + if let Class::Set(set) = class { set.len() * 2 } else { 0 })?;
        Ok(byte.is_some_and(|&byte| match class {
            Class::Any => true,
            Class::Byte(wanted) => byte == wanted,
            Class::Escaped(letter) => is_of_class(letter, byte),
            Class::Set(set) => is_in_set(set, byte),
        }))
    }
}

type Parsed<T> = std::result::Result<T, &'static str>;

fn skip(rest: &mut &[u8], prefix: &[u8]) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// The class that this begins with, and its length.
fn read_class(source: &[u8]) -> Parsed<(Class<'_>, usize)> {
    match *source {
        [] | [b'%'] => Err("malformed pattern (ends with '%')"),
        [b'%', letter, ..] => Ok((Class::Escaped(letter), 2)),
        [b'.', ..] => Ok((Class::Any, 1)),
        [b'[', ..] => {
            let first = if source.starts_with(b"[^") { 2 } else { 1 };
            let mut at = first;
            loop {
                match source.get(at).ok_or("malformed pattern (missing ']')")? {
                    b']' if at > first => return Ok((Class::Set(&source[1..at]), at + 1)),
                    b'%' => at += 2,
                    _ => at += 1,
                }
            }
        }
        [byte, ..] => Ok((Class::Byte(byte), 1)),
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    let is_negated = skip(&mut set, b"^");
    loop {
        let (is_found, length) = match *set {
            [] => return is_negated,
            [b'%', letter, ..] => (is_of_class(letter, byte), 2),
            [low, b'-', high, ..] => ((low..=high).contains(&byte), 3),
            [only, ..] => (only == byte, 1),
        };
        if is_found {
            return !is_negated;
        }
        set = &set[length..];
    }
}

fn is_of_class(letter: u8, byte: u8) -> bool {
    let is_member = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_member == letter.is_ascii_lowercase()
}

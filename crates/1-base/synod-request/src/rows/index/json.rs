//! Finds a field in a JSON document (RFC 8259) by a JSON Pointer (RFC 6901).
//!
//! Replicas must agree on every input for as long as the data exists. A library's next version, or a feature
//! that another crate turns on, could accept other documents or round other numbers.

use std::borrow::Cow;

/// The text of the string, number or literal at this pointer. `None` unless the whole document is valid. Of
/// several members with one name, the last counts.
pub(super) fn scalar_at<'a>(document: &'a str, pointer: &str) -> Option<&'a [u8]> {
    let mut found = document.as_bytes();
    if pointer.is_empty() {
        found = parse(found, None)?.text;
    }
    for token in pointer.split('/').skip(1) {
        let name = match token.contains('~') {
            true => Cow::Owned(token.replace("~1", "/").replace("~0", "~")),
            false => Cow::Borrowed(token),
        };
        found = parse(found, Some(&name))?.child?;
    }
    (!matches!(found, [b'{' | b'[', ..])).then_some(found)
}

/// The bytes of a valid string, given with its quotes. A lone surrogate is encoded like a character.
pub(super) fn unescape(quoted: &[u8]) -> Cow<'_, [u8]> {
    let mut rest = &quoted[1..quoted.len() - 1];
    if !rest.contains(&b'\\') {
        return Cow::Borrowed(rest);
    }
    let mut text = Vec::with_capacity(rest.len());
    while let Some((&byte, after)) = rest.split_first() {
        let Some((mut code, mut after_escape)) = escape(rest) else {
            text.push(byte);
            rest = after;
            continue;
        };
        if let (0xd800..0xdc00, Some((low @ 0xdc00..0xe000, after_pair))) =
            (code, escape(after_escape))
        {
            (code, after_escape) = (0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00), after_pair);
        }
        match char::from_u32(code) {
            Some(letter) => text.extend(letter.encode_utf8(&mut [0; 4]).bytes()),
            None => {
                text.extend([0xed, 0x80 | ((code >> 6) & 0x3f) as u8, 0x80 | (code & 0x3f) as u8])
            }
        }
        rest = after_escape;
    }
    Cow::Owned(text)
}

struct Value<'a> {
    text: &'a [u8],
    /// The wanted member or element.
    child: Option<&'a [u8]>,
}

fn parse<'a>(document: &'a [u8], wanted: Option<&str>) -> Option<Value<'a>> {
    let mut parser = Parser { rest: document };
    let value = parser.value(0, wanted)?;
    parser.skip_space();
    parser.rest.is_empty().then_some(value)
}

/// Each method returns `None` for invalid input.
struct Parser<'a> {
    rest: &'a [u8],
}

impl<'a> Parser<'a> {
    fn value(&mut self, depth: usize, wanted: Option<&str>) -> Option<Value<'a>> {
        self.skip_space();
        let (start, mut child) = (self.rest, None);
        match start.first()? {
            b'{' if depth < MAX_DEPTH => child = self.object(depth, wanted)?,
            b'[' if depth < MAX_DEPTH => child = self.array(depth, wanted)?,
            b'"' => self.string()?,
            b'-' | b'0'..=b'9' => self.number()?,
            _ => {
                let literals = ["null", "true", "false"];
                self.rest = literals.iter().find_map(|word| start.strip_prefix(word.as_bytes()))?;
            }
        }
        Some(Value { text: &start[..start.len() - self.rest.len()], child })
    }

    fn object(&mut self, depth: usize, wanted: Option<&str>) -> Option<Option<&'a [u8]>> {
        let mut child = None;
        self.items(b'}', |parser| {
            let name = parser.value(depth + 1, None)?.text;
            parser.skip_space();
            (name[0] == b'"' && parser.accept(b":")).then_some(())?;
            let member = parser.value(depth + 1, None)?.text;
            if wanted.is_some_and(|wanted| *unescape(name) == *wanted.as_bytes()) {
                child = Some(member);
            }
            Some(())
        })?;
        Some(child)
    }

    fn array(&mut self, depth: usize, wanted: Option<&str>) -> Option<Option<&'a [u8]>> {
        let wanted = wanted
            .and_then(|name| name.parse::<usize>().ok().filter(|place| place.to_string() == name));
        let (mut child, mut place) = (None, 0);
        self.items(b']', |parser| {
            let element = parser.value(depth + 1, None)?.text;
            if wanted == Some(place) {
                child = Some(element);
            }
            place += 1;
            Some(())
        })?;
        Some(child)
    }

    /// Reads from an opening bracket to the closing one.
    fn items(&mut self, closing: u8, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.rest = &self.rest[1..];
        self.skip_space();
        if self.accept(&[closing]) {
            return Some(());
        }
        loop {
            item(self)?;
            self.skip_space();
            if !self.accept(b",") {
                return self.accept(&[closing]).then_some(());
            }
        }
    }

    fn string(&mut self) -> Option<()> {
        self.rest = &self.rest[1..];
        loop {
            self.skip_while(|byte| !matches!(byte, b'"' | b'\\' | 0..0x20));
            if self.accept(b"\"") {
                return Some(());
            }
            self.rest = escape(self.rest)?.1;
        }
    }

    fn number(&mut self) -> Option<()> {
        self.accept(b"-");
        if !self.accept(b"0") {
            self.digits()?;
        }
        if self.accept(b".") {
            self.digits()?;
        }
        if self.accept(b"eE") {
            self.accept(b"+-");
            self.digits()?;
        }
        Some(())
    }

    fn digits(&mut self) -> Option<()> {
        (self.skip_while(|byte| byte.is_ascii_digit()) > 0).then_some(())
    }

    /// Skips the next byte if it is one of these.
    fn accept(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.rest.first().is_some_and(|next| bytes.contains(next));
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    fn skip_space(&mut self) {
        self.skip_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    }

    fn skip_while(&mut self, is_skipped: impl Fn(u8) -> bool) -> usize {
        let count = self.rest.iter().take_while(|byte| is_skipped(**byte)).count();
        self.rest = &self.rest[count..];
        count
    }
}

/// The UTF-16 code unit of the escape sequence at the start of this text, and the rest.
fn escape(text: &[u8]) -> Option<(u32, &[u8])> {
    let [b'\\', letter, rest @ ..] = text else { return None };
    let byte = match letter {
        b'"' | b'\\' | b'/' => *letter,
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'u' => {
            let (digits, rest) = rest.split_first_chunk::<4>()?;
            let add = |code: u32, digit: &u8| Some(code * 16 + char::from(*digit).to_digit(16)?);
            return Some((digits.iter().try_fold(0, add)?, rest));
        }
        _ => return None,
    };
    Some((byte.into(), rest))
}

/// A document with more nested objects and arrays counts as invalid.
const MAX_DEPTH: usize = 128;

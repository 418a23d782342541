//! `cjson.decode`, as lenient about numbers as Redis's. Open tables are kept in a list, not on the stack.

use mlua::{Error, Result, Table, Value};

use super::MAX_NESTING;
use super::json::{Settings, Switch};
use crate::call::Call;
use crate::meter::{BYTE, VALUE};

enum Token {
    Scalar(Value),
    Mark(u8),
    End,
    Invalid(&'static str),
}

pub fn decode(call: &Call, settings: &Settings) -> Result<Value> {
    let text = call.bytes(1)?;
    call.meter.charge(text.len() * 2 * BYTE)?;
    if matches!(*text, [0, _, ..] | [_, 0, ..]) {
        return Err(call.error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder { call, settings, text: super::until_nul(&text), at: 0, start: 0 };
    let value = decoder.document()?;
    match decoder.token()? {
        Token::End => Ok(value),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

struct Decoder<'a> {
    call: &'a Call<'a>,
    settings: &'a Settings,
    text: &'a [u8],
    at: usize,
    /// What an error points at.
    start: usize,
}

impl Decoder<'_> {
    fn document(&mut self) -> Result<Value> {
        // Each with the key of the value being read: a number in an array.
        let mut open: Vec<(Table, Value)> = Vec::new();
        loop {
            let mut value = match self.token()? {
                Token::Scalar(value) => value,
                Token::Mark(mark @ (b'[' | b'{')) => {
                    let table = self.table(open.len() + 1)?;
                    if !self.skip(if mark == b'[' { b"]" } else { b"}" }) {
                        let key = if mark == b'[' { Value::Integer(1) } else { self.key()? };
                        open.push((table, key));
                        continue;
                    }
                    Value::Table(table)
                }
                other => return Err(self.unexpected("value", &other)),
            };
            loop {
                let Some((table, key)) = open.pop() else { return Ok(value) };
                table.raw_set(&key, value)?;
                if let Some(next) = self.key_after(&key)? {
                    open.push((table, next));
                    break;
                }
                value = Value::Table(table);
            }
        }
    }

    fn table(&mut self, depth: usize) -> Result<Table> {
        if depth > self.settings.decode_depth.min(MAX_NESTING) {
            let at = self.at;
            let why = format!("Found too many nested data structures ({depth}) at character {at}");
            return Err(self.call.error(why));
        }
        self.skip_space();
        self.call.meter.charge(VALUE)?;
        self.call.lua.create_table()
    }

    fn key_after(&mut self, key: &Value) -> Result<Option<Value>> {
        match (key.as_integer(), self.token()?) {
            (Some(at), Token::Mark(b',')) => Ok(Some(Value::Integer(at + 1))),
            (None, Token::Mark(b',')) => self.key().map(Some),
            (Some(_), Token::Mark(b']')) | (None, Token::Mark(b'}')) => Ok(None),
            (Some(_), other) => Err(self.unexpected("comma or array end", &other)),
            (None, other) => Err(self.unexpected("comma or object end", &other)),
        }
    }

    fn key(&mut self) -> Result<Value> {
        match self.token()? {
            Token::Scalar(key @ Value::String(_)) => match self.token()? {
                Token::Mark(b':') => Ok(key),
                other => Err(self.unexpected("colon", &other)),
            },
            other => Err(self.unexpected("object key string", &other)),
        }
    }

    fn token(&mut self) -> Result<Token> {
        self.call.meter.charge(VALUE)?;
        self.skip_space();
        self.start = self.at;
        Ok(match self.text.get(self.at) {
            None => Token::End,
            Some(&mark @ (b'[' | b']' | b'{' | b'}' | b',' | b':')) => {
                self.at += 1;
                Token::Mark(mark)
            }
            _ if self.skip(b"\"") => self.string()?,
            _ if self.skip(b"true") => Token::Scalar(Value::Boolean(true)),
            _ if self.skip(b"false") => Token::Scalar(Value::Boolean(false)),
            _ if self.skip(b"null") => Token::Scalar(Value::NULL),
            Some(first) => match self.number() {
                Some(number) => Token::Scalar(Value::Number(number)),
                None if matches!(first, b'-' | b'0'..=b'9') => Token::Invalid("invalid number"),
                None => Token::Invalid("invalid token"),
            },
        })
    }

    fn number(&mut self) -> Option<f64> {
        let is_lenient = self.settings.decode_invalid == Switch::On;
        let is_negative = self.skip(b"-");
        let has_sign = is_negative || is_lenient && self.skip(b"+");
        let rest = &self.text[self.at..];
        match rest {
            [b'0', b'x' | b'X' | b'0'..=b'9', ..] if !is_lenient => return None,
            [b'0', b'x' | b'X', first, ..] if first.is_ascii_hexdigit() => {
                let digits = rest[2..].iter().map_while(|byte| char::from(*byte).to_digit(16));
                self.at += 2 + digits.clone().count();
                let number = digits.fold(0.0, |number, digit| number * 16.0 + f64::from(digit));
                return Some(if is_negative { -number } else { number });
            }
            [b'0'..=b'9', ..] => self.skip_decimal(),
            [b'.', ..] if has_sign => self.skip_decimal(),
            _ => {
                let begins = |word: &&[u8]| {
                    rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
                };
                let words: [&[u8]; 3] = [b"infinity", b"inf", b"nan"];
                self.at += words.into_iter().find(begins).filter(|_| is_lenient)?.len();
            }
        }
        str::from_utf8(&self.text[self.start..self.at]).ok()?.parse().ok()
    }

    fn skip_decimal(&mut self) {
        self.skip_while(u8::is_ascii_digit);
        self.skip(b".");
        self.skip_while(u8::is_ascii_digit);
        if let [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] =
            self.text[self.at..]
        {
            self.at += 2;
            self.skip_while(u8::is_ascii_digit);
        }
    }

    fn string(&mut self) -> Result<Token> {
        let mut out = Vec::new();
        let (why, at) = loop {
            let at = self.at;
            let (byte, length) = match self.text[at..] {
                [] => break ("unexpected end of string", at),
                [b'"', ..] => {
                    self.at += 1;
                    return self.call.string(out).map(Token::Scalar);
                }
                [b'\\', b'u', ..] => {
                    let units = std::iter::from_fn(|| self.code_unit());
                    let Some(Ok(letter)) = char::decode_utf16(units).next() else {
                        break ("invalid unicode escape code", at);
                    };
                    out.extend(letter.encode_utf8(&mut [0; 4]).bytes());
                    continue;
                }
                [b'\\', byte @ (b'"' | b'\\' | b'/'), ..] => (byte, 2),
                [b'\\', b'b', ..] => (8, 2),
                [b'\\', b'f', ..] => (12, 2),
                [b'\\', b't', ..] => (b'\t', 2),
                [b'\\', b'n', ..] => (b'\n', 2),
                [b'\\', b'r', ..] => (b'\r', 2),
                [b'\\', ..] => break ("invalid escape code", at),
                [byte, ..] => (byte, 1),
            };
            out.push(byte);
            self.at += length;
        };
        self.start = at;
        Ok(Token::Invalid(why))
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.text[self.at..].strip_prefix(b"\\u")?.get(..4)?;
        self.at += 6;
        digits
            .iter()
            .try_fold(0, |unit, byte| Some(unit << 4 | char::from(*byte).to_digit(16)? as u16))
    }

    fn skip(&mut self, word: &[u8]) -> bool {
        let is_there = self.text[self.at..].starts_with(word);
        self.at += if is_there { word.len() } else { 0 };
        is_there
    }

    fn skip_space(&mut self) {
        self.skip_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
    }

    fn skip_while(&mut self, fits: impl Fn(&u8) -> bool) {
        self.at += self.text[self.at..].iter().take_while(|byte| fits(byte)).count();
    }

    fn unexpected(&self, wanted: &str, token: &Token) -> Error {
        let found = match token {
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(_) => "T_COMMA",
            Token::End => "T_END",
            Token::Invalid(why) => why,
        };
        let at = self.start + 1;
        self.call.error(format!("Expected {wanted} but found {found} at character {at}"))
    }
}

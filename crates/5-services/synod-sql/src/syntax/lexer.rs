//! Splits the first statement of a request into tokens.
//!
//! Executable comments (`/*!50100 ...*/`, `/*M!...*/`) are read or skipped as the shards' version would.

use std::borrow::Cow;

use synod_mysql_wire::{SqlError, code};

use super::Mark;
use crate::limits::{INSERT_TOKENS_MAX, TOKENS_MAX};
use crate::{Catalog, SqlMode};

/// A range of a statement's bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub start: u32,
    pub end: u32,
}

impl Span {
    pub fn new(start: u32, end: u32) -> Span {
        Span { start, end }
    }

    pub fn of(self, sql: &[u8]) -> &[u8] {
        &sql[self.start as usize..self.end as usize]
    }

    /// An identifier without its quotes.
    pub fn name(self, sql: &[u8]) -> Cow<'_, [u8]> {
        self.unquote(sql, false)
    }

    /// An identifier, for messages and for the session.
    pub fn string(self, sql: &[u8]) -> String {
        crate::decode_name(&self.name(sql)).into_owned()
    }

    /// The value of a hexadecimal literal.
    pub fn hex_bytes(self, sql: &[u8]) -> Option<Vec<u8>> {
        let digits = &self.of(sql)[2..];
        let pairs = digits.strip_suffix(b"'").unwrap_or(digits).rchunks(2).rev();
        pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()).collect()
    }

    pub fn unquote(self, sql: &[u8], has_escapes: bool) -> Cow<'_, [u8]> {
        let [quote @ (b'`' | b'"' | b'\''), body @ .., _] = self.of(sql) else {
            return self.of(sql).into();
        };
        let is_escape = |byte: &u8| byte == quote || has_escapes && *byte == b'\\';
        if !body.iter().any(is_escape) {
            return body.into();
        }
        let (mut out, mut bytes) = (Vec::new(), body.iter().copied());
        while let Some(byte) = bytes.next() {
            match is_escape(&byte).then(|| bytes.next()).flatten() {
                None => out.push(byte),
                Some(b'0') => out.push(0),
                Some(b'b') => out.push(8),
                Some(b'n') => out.push(b'\n'),
                Some(b'r') => out.push(b'\r'),
                Some(b't') => out.push(b'\t'),
                Some(b'Z') => out.push(26),
                Some(wildcard @ (b'%' | b'_')) => out.extend([b'\\', wildcard]),
                Some(other) => out.push(other),
            }
        }
        out.into()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Word,
    /// An identifier that cannot be a keyword: it is quoted, or follows a dot or `@`.
    Name,
    Number,
    Text,
    Hex,
    Bits,
    Parameter,
    Symbol,
    End,
}

#[derive(Clone, Copy, Debug)]
pub struct Token {
    pub kind: TokenKind,
    pub span: Span,
}

impl Token {
    /// Whether it is this keyword or symbol.
    pub fn is(self, sql: &[u8], word: &str) -> bool {
        (self.span.end - self.span.start) as usize == word.len()
            && matches!(self.kind, TokenKind::Word | TokenKind::Symbol)
            && self.span.of(sql).eq_ignore_ascii_case(word.as_bytes())
    }

    pub fn is_name(self) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Name)
    }

    /// Empty unless it may be a keyword or is a symbol.
    pub fn word(self, sql: &[u8]) -> Word {
        let is_word = matches!(self.kind, TokenKind::Word | TokenKind::Symbol);
        Word::new(if is_word { self.span.of(sql) } else { b"" })
    }
}

/// A word in lower case; empty if it is longer than any keyword.
#[derive(Clone, Copy)]
pub struct Word([u8; 23], u8);

impl Word {
    pub fn new(text: &[u8]) -> Word {
        let mut word = Word([0; 23], 0);
        if let Some(bytes) = word.0.get_mut(..text.len()) {
            bytes.copy_from_slice(text);
            bytes.make_ascii_lowercase();
            word.1 = text.len() as u8;
        }
        word
    }
}

impl std::ops::Deref for Word {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0[..self.1.into()]
    }
}

/// One statement's tokens, of which the last is `End`.
pub struct Tokens<'a> {
    pub sql: &'a [u8],
    pub tokens: Vec<Token>,
    pub marks: Vec<(Span, Mark)>,
}

/// The first statement, and what follows it unless that is blank.
pub fn tokenize<'a>(
    sql: &'a [u8],
    catalog: &Catalog,
    mode: SqlMode,
) -> Result<(Tokens<'a>, &'a [u8]), SqlError> {
    let mut lexer = Lexer { sql, catalog, mode, at: 0, in_comment: false, marks: Vec::new() };
    let mut tokens: Vec<Token> = Vec::with_capacity(32);
    let mut blocks = Blocks::default();
    let end = loop {
        let token = lexer.next(tokens.last())?;
        if token.kind == TokenKind::End
            || token.is(sql, ";") && !lexer.in_comment && !blocks.is_open(sql, &tokens)
        {
            break token.span;
        }
        tokens.push(token);
        if tokens.len() > TOKENS_MAX {
            let is_insert = tokens[0].is(sql, "insert") || tokens[0].is(sql, "replace");
            if !is_insert || tokens.len() > INSERT_TOKENS_MAX {
                return Err(SqlError::refused(
                    "it has too many tokens; split it into several statements",
                ));
            }
        }
    };
    tokens.push(Token { kind: TokenKind::End, span: Span::new(end.start, end.start) });
    let marks = std::mem::take(&mut lexer.marks);
    let rest = loop {
        match lexer.next(None) {
            Ok(token) if token.is(sql, ";") => {}
            Ok(token) if token.kind == TokenKind::End => break &[][..],
            _ => break &sql[end.end as usize..],
        }
    };
    Ok((Tokens { sql: &sql[..end.start as usize], tokens, marks }, rest))
}

struct Lexer<'a> {
    sql: &'a [u8],
    catalog: &'a Catalog,
    mode: SqlMode,
    at: usize,
    in_comment: bool,
    marks: Vec<(Span, Mark)>,
}

impl Lexer<'_> {
    fn next(&mut self, previous: Option<&Token>) -> Result<Token, SqlError> {
        self.skip_blanks()?;
        let start = self.at;
        let adjacent = previous.filter(|token| token.span.end as usize == start);
        let (kind, size) = match self.sql[start..] {
            [] if self.in_comment => return Err(unterminated("comment")),
            [] => (TokenKind::End, 0),
            [b'`', ..] => (TokenKind::Name, self.quoted(start, false)?),
            [b'"', ..] if self.mode.ansi_quotes => (TokenKind::Name, self.quoted(start, false)?),
            [b'"' | b'\'', ..] => {
                (TokenKind::Text, self.quoted(start, !self.mode.no_backslash_escapes)?)
            }
            [first, ..]
                if is_letter(first) && adjacent.is_some_and(|dot| dot.is(self.sql, ".")) =>
            {
                (TokenKind::Name, self.count(start, is_letter))
            }
            [b'a'..=b'z' | b'A'..=b'Z', ..]
                if adjacent.is_some_and(|sign| sign.is(self.sql, "@")) =>
            {
                (TokenKind::Name, self.count(start, is_letter))
            }
            [b'x' | b'X', b'\'', ..] => (TokenKind::Hex, 1 + self.quoted(start + 1, false)?),
            [b'b' | b'B', b'\'', ..] => (TokenKind::Bits, 1 + self.quoted(start + 1, false)?),
            [b'0'..=b'9', ..] => self.number(),
            [b'.', b'0'..=b'9', ..] if !adjacent.is_some_and(|name| name.is_name()) => {
                self.number()
            }
            [first, ..] if is_letter(first) => (TokenKind::Word, self.count(start, is_letter)),
            [b'?', ..] => (TokenKind::Parameter, 1),
            [b'<', b'=', b'>', ..] | [b'-', b'>', b'>', ..] => (TokenKind::Symbol, 3),
            [b'<' | b'>' | b'!' | b':', b'=', ..] | [b'<' | b'-', b'>', ..] => {
                (TokenKind::Symbol, 2)
            }
            [a @ (b'<' | b'>' | b'|' | b'&' | b'@'), b, ..] if a == b => (TokenKind::Symbol, 2),
            _ => (TokenKind::Symbol, 1),
        };
        self.at += size;
        let token = Token { kind, span: Span::new(start as u32, self.at as u32) };
        if self.mode.character_set.is_some() {
            self.check_letters(token)?;
        }
        Ok(token)
    }

    /// A server takes some bytes beyond ASCII for blanks, except in UTF-8. It would read other tokens.
    fn check_letters(&self, token: Token) -> Result<(), SqlError> {
        let text = token.span.of(self.sql);
        if !token.is_name() || !is_letter(text[0]) || text.is_ascii() {
            return Ok(());
        }
        let is_blank = |letter: char| letter.is_whitespace() || letter.is_control();
        let may_be_comment = self.sql[..token.span.start as usize].ends_with(b"--");
        if may_be_comment || self.mode.decode(text).chars().any(is_blank) {
            return Err(SqlError::refused(
                "it has a character outside of quotes that may be a blank, such as a no-break space",
            ));
        }
        Ok(())
    }

    fn skip_blanks(&mut self) -> Result<(), SqlError> {
        loop {
            match self.sql[self.at..] {
                [b' ' | 9..=13, ..] => self.at += 1,
                [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ' | 127, ..] => {
                    self.at += self.count(self.at, |byte| byte != b'\n');
                }
                [b'/', b'*', b'!', ..] => self.executable_comment(3)?,
                [b'/', b'*', b'M', b'!', ..] if self.catalog.is_mariadb() => {
                    self.executable_comment(4)?;
                }
                [b'/', b'*', ..] => self.skip_comment(false)?,
                [b'*', b'/', ..] if self.in_comment => self.delimiter(2, false),
                _ => return Ok(()),
            }
        }
    }

    fn executable_comment(&mut self, prefix_size: usize) -> Result<(), SqlError> {
        let (start, is_mariadb) = (self.at + prefix_size, self.catalog.is_mariadb());
        let size = match self.digits(start) {
            0..=4 => 0,
            6.. if is_mariadb || self.sql.get(start + 6).is_some_and(u8::is_ascii_whitespace) => 6,
            _ => 5,
        };
        let digits = self.sql[start..start + size].iter();
        let version = digits.fold(0, |value, digit| value * 10 + u32::from(digit - b'0'));
        let is_for_mysql = prefix_size == 3 && (50_700..100_000).contains(&version);
        if version > self.catalog.version_number() || is_mariadb && is_for_mysql {
            return self.skip_comment(true);
        }
        self.delimiter(prefix_size + size, true);
        Ok(())
    }

    fn delimiter(&mut self, size: usize, opens: bool) {
        self.marks.push((Span::new(self.at as u32, (self.at + size) as u32), Mark::Delimiter));
        self.at += size;
        self.in_comment = opens;
    }

    fn skip_comment(&mut self, may_nest: bool) -> Result<(), SqlError> {
        self.at += 2;
        loop {
            match self.sql[self.at..] {
                [] => return Err(unterminated("comment")),
                [b'/', b'*', ..] if may_nest => self.skip_comment(false)?,
                [b'*', b'/', ..] => break,
                _ => self.at += 1,
            }
        }
        self.at += 2;
        Ok(())
    }

    fn quoted(&self, start: usize, has_escapes: bool) -> Result<usize, SqlError> {
        let (quote, mut at) = (self.sql[start], start + 1);
        while let Some(&byte) = self.sql.get(at) {
            if byte == quote && self.sql.get(at + 1) != Some(&quote) {
                return Ok(at + 1 - start);
            }
            at += 1 + usize::from(byte == quote || has_escapes && byte == b'\\');
        }
        Err(unterminated("quotation"))
    }

    /// A number, or an identifier that starts with a digit.
    fn number(&self) -> (TokenKind, usize) {
        let integer_end = self.at + self.digits(self.at);
        let mut end = integer_end;
        if self.sql.get(end) == Some(&b'.') {
            end += 1 + self.digits(end + 1);
        }
        if let [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] =
            self.sql[end..]
        {
            end += 2 + self.digits(end + 2);
        }
        if end > integer_end || self.count(end, is_letter) == 0 {
            return (TokenKind::Number, end - self.at);
        }
        let word = &self.sql[self.at..end + self.count(end, is_letter)];
        let kind = match word {
            [b'0', b'x', _, ..] if word[2..].iter().all(u8::is_ascii_hexdigit) => TokenKind::Hex,
            [b'0', b'b', _, ..] if word[2..].iter().all(|bit| b"01".contains(bit)) => {
                TokenKind::Bits
            }
            _ => TokenKind::Name,
        };
        (kind, word.len())
    }

    fn digits(&self, start: usize) -> usize {
        self.count(start, |byte| byte.is_ascii_digit())
    }

    fn count(&self, start: usize, accepts: impl Fn(u8) -> bool) -> usize {
        let rest = &self.sql[start..];
        rest.iter().position(|byte| !accepts(*byte)).unwrap_or(rest.len())
    }
}

/// Tells whether a semicolon is inside a compound statement. In doubt it is: the shard then gets several
/// statements as one, and rejects them.
#[derive(Default)]
struct Blocks {
    tokens_seen: usize,
    depth: usize,
}

impl Blocks {
    fn is_open(&mut self, sql: &[u8], tokens: &[Token]) -> bool {
        let word = |at: usize| tokens.get(at).map_or(Word::new(b""), |token| token.word(sql));
        let may_be_compound = self.tokens_seen > 0
            || match &*word(0) {
                b"create" | b"alter" => (1..tokens.len())
                    .find_map(|at| match &*word(at) {
                        b"procedure" | b"function" | b"trigger" | b"event" => Some(true),
                        b"table" | b"view" | b"index" => Some(false),
                        _ => None,
                    })
                    .unwrap_or(false),
                b"begin" => &*word(1) == b"not",
                b"if" | b"case" | b"loop" | b"while" | b"repeat" | b"for" => return true,
                _ => false,
            };
        if !may_be_compound {
            return false;
        }
        for at in std::mem::replace(&mut self.tokens_seen, tokens.len())..tokens.len() {
            match (&*word(at.wrapping_sub(1)), &*word(at), &*word(at + 1)) {
                (_, b"begin", _) => self.depth += 1,
                (_, b"then" | b"loop" | b"while" | b"repeat", _) if self.depth == 0 => {
                    self.depth = 1
                }
                (_, b"end", b"if" | b"case" | b"loop" | b"while" | b"repeat" | b"for") => {}
                (b";" | b"begin", b"end", _) => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
        }
        self.depth > 0
    }
}

fn is_letter(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 128..)
}

fn unterminated(what: &str) -> SqlError {
    SqlError::new(
        code::PARSE,
        format_args!("You have an error in your SQL syntax: unclosed {what}"),
    )
}

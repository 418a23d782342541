//! The filter parser. `not` binds tighter than `and`, and `and` tighter than `or`.

use regex::RegexBuilder;
use serde_json::Value;

use super::{Expression, Operator};

/// Parses a filter for rows with the fields of `sample`.
pub(super) fn expression(text: &str, sample: &Value) -> Result<Expression, ParseError> {
    let mut parser = Parser { rest: text, sample, comparisons: 0, patterns: 0 };
    let expression = parser.any(0)?;
    match parser.rest.trim() {
        "" => Ok(expression),
        _ => Err(parser.expected("`and`, `or` or the end of the expression")),
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ParseError {
    #[error("expected {what} at {at:?}")]
    Expected { what: &'static str, at: String },
    #[error("selector {selector:?} is unknown or does not support this operator")]
    InvalidSelector { selector: String },
    #[error(transparent)]
    InvalidPattern(regex::Error),
    #[error("nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("a selector has more than {MAX_DEPTH} parts")]
    SelectorTooLong,
    #[error("more than {MAX_COMPARISONS} comparisons")]
    TooManyComparisons,
    #[error("more than {MAX_PATTERNS} regular expressions")]
    TooManyPatterns,
}

struct Parser<'a> {
    rest: &'a str,
    sample: &'a Value,
    comparisons: usize,
    patterns: usize,
}

impl Parser<'_> {
    fn any(&mut self, depth: usize) -> Result<Expression, ParseError> {
        let mut parts = vec![self.all(depth)?];
        while self.eat_keyword("or") {
            parts.push(self.all(depth)?);
        }
        Ok(Expression::Any(parts))
    }

    fn all(&mut self, depth: usize) -> Result<Expression, ParseError> {
        let mut parts = vec![self.one(depth)?];
        while self.eat_keyword("and") {
            parts.push(self.one(depth)?);
        }
        Ok(Expression::All(parts))
    }

    fn one(&mut self, depth: usize) -> Result<Expression, ParseError> {
        if depth > MAX_DEPTH {
            return Err(ParseError::TooDeep);
        }
        if self.eat_keyword("not") {
            return Ok(Expression::Not(Box::new(self.one(depth + 1)?)));
        }
        if self.eat_symbol("(") {
            let inner = self.any(depth + 1)?;
            return if self.eat_symbol(")") { Ok(inner) } else { Err(self.expected("`)`")) };
        }
        self.comparisons += 1;
        if self.comparisons > MAX_COMPARISONS {
            return Err(ParseError::TooManyComparisons);
        }
        let (selector, operator, wanted) = self.comparison()?;
        if !operator.fits(self.sample, &selector) {
            let selector = selector.join(".");
            return Err(ParseError::InvalidSelector { selector });
        }
        Ok(Expression::Match { selector, operator, wanted })
    }

    fn comparison(&mut self) -> Result<(Vec<String>, Operator, bool), ParseError> {
        let left = self.operand()?;
        for (symbol, wanted) in [("==", true), ("!=", false)] {
            if self.eat_symbol(symbol) {
                return Ok((left, Operator::Equals(self.value()?), wanted));
            }
        }
        let (is, wanted) = (self.eat_keyword("is"), !self.eat_keyword("not"));
        let (selector, operator) = if is && self.eat_keyword("empty") {
            (left, Operator::IsEmpty)
        } else if is {
            return Err(self.expected("`empty`"));
        } else if self.eat_keyword("in") {
            (self.operand()?, Operator::Contains(left.join(".")))
        } else if self.eat_keyword("contains") {
            (left, Operator::Contains(self.value()?))
        } else if self.eat_keyword("matches") {
            (left, self.pattern()?)
        } else {
            return Err(self.expected("an operator"));
        };
        Ok((selector, operator, wanted))
    }

    fn pattern(&mut self) -> Result<Operator, ParseError> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(ParseError::TooManyPatterns);
        }
        let built = RegexBuilder::new(&self.value()?).size_limit(MAX_PATTERN_BYTES).build();
        built.map(Operator::Matches).map_err(ParseError::InvalidPattern)
    }

    fn value(&mut self) -> Result<String, ParseError> {
        Ok(self.operand()?.join("."))
    }

    /// The parts of a selector. A bare value looks like one.
    fn operand(&mut self) -> Result<Vec<String>, ParseError> {
        let mut parts = vec![self.part()?];
        while parts.len() <= MAX_DEPTH {
            let is_bracket = self.eat_symbol("[");
            if !is_bracket && !self.eat_symbol(".") {
                return Ok(parts);
            }
            parts.push(self.part()?);
            if is_bracket && !self.eat_symbol("]") {
                return Err(self.expected("`]`"));
            }
        }
        Err(ParseError::SelectorTooLong)
    }

    fn part(&mut self) -> Result<String, ParseError> {
        if self.eat_symbol("`") {
            let end = self.rest.split_once('`');
            let (raw, rest) = end.ok_or_else(|| self.expected("a closing backtick"))?;
            self.rest = rest;
            return Ok(raw.to_owned());
        }
        if self.rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter();
            let Some(Ok(text)) = strings.next() else { return Err(self.expected("a string")) };
            self.rest = &self.rest[strings.byte_offset()..];
            return Ok(text);
        }
        let (bare, rest) = split_word(self.rest);
        self.rest = rest;
        if bare.is_empty() { Err(self.expected("a selector or value")) } else { Ok(bare.into()) }
    }

    fn eat_keyword(&mut self, word: &str) -> bool {
        split_word(self.rest.trim_start()).0 == word && self.eat_symbol(word)
    }

    fn eat_symbol(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    fn expected(&self, what: &'static str) -> ParseError {
        let at = self.rest[..self.rest.floor_char_boundary(40)].to_owned();
        ParseError::Expected { what, at }
    }
}

fn split_word(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_-/:".contains(c));
    text.split_at(end.unwrap_or(text.len()))
}

const MAX_DEPTH: usize = 32;
const MAX_COMPARISONS: usize = 256;
const MAX_PATTERNS: usize = 16;
/// The size of one compiled regular expression.
const MAX_PATTERN_BYTES: usize = 2 << 20;

//! The grammar of filters: `not` binds before `and`, and that before `or`.

use regex::RegexBuilder;
use serde_json::Value;

use super::{Expression, Test};

/// Reads a filter for rows like the sample.
pub(super) fn expression(text: &str, sample: &Value) -> Result<Expression, String> {
    let mut parser = Parser { rest: text, sample, tests: 0, patterns: 0 };
    let expression = parser.any(0)?;
    match parser.rest.trim() {
        "" => Ok(expression),
        _ => Err(parser.expected("`and`, `or` or the end of the expression")),
    }
}

struct Parser<'a> {
    rest: &'a str,
    sample: &'a Value,
    tests: usize,
    patterns: usize,
}

impl Parser<'_> {
    fn any(&mut self, depth: usize) -> Result<Expression, String> {
        let mut parts = vec![self.all(depth)?];
        while self.word("or") {
            parts.push(self.all(depth)?);
        }
        Ok(Expression::Any(parts))
    }

    fn all(&mut self, depth: usize) -> Result<Expression, String> {
        let mut parts = vec![self.one(depth)?];
        while self.word("and") {
            parts.push(self.one(depth)?);
        }
        Ok(Expression::All(parts))
    }

    fn one(&mut self, depth: usize) -> Result<Expression, String> {
        if depth > MOST_DEPTH {
            return Err(format!("nested more than {MOST_DEPTH} levels deep"));
        }
        if self.word("not") {
            return Ok(Expression::Not(Box::new(self.one(depth + 1)?)));
        }
        if self.sign("(") {
            let inner = self.any(depth + 1)?;
            return if self.sign(")") { Ok(inner) } else { Err(self.expected("`)`")) };
        }
        self.tests += 1;
        if self.tests > MOST_TESTS {
            return Err(format!("more than {MOST_TESTS} comparisons"));
        }
        let (selector, test, wanted) = self.comparison()?;
        if !test.fits(self.sample, &selector) {
            let selector = selector.join(".");
            return Err(format!(
                "selector {selector:?} is unknown or does not support this operator"
            ));
        }
        Ok(Expression::Match { selector, test, wanted })
    }

    fn comparison(&mut self) -> Result<(Vec<String>, Test, bool), String> {
        let left = self.operand()?;
        for (sign, wanted) in [("==", true), ("!=", false)] {
            if self.sign(sign) {
                return Ok((left, Test::Equals(self.value()?), wanted));
            }
        }
        let (is, wanted) = (self.word("is"), !self.word("not"));
        let (selector, test) = if is && self.word("empty") {
            (left, Test::IsEmpty)
        } else if is {
            return Err(self.expected("`empty`"));
        } else if self.word("in") {
            (self.operand()?, Test::Contains(left.join(".")))
        } else if self.word("contains") {
            (left, Test::Contains(self.value()?))
        } else if self.word("matches") {
            (left, self.pattern()?)
        } else {
            return Err(self.expected("an operator"));
        };
        Ok((selector, test, wanted))
    }

    fn pattern(&mut self) -> Result<Test, String> {
        self.patterns += 1;
        if self.patterns > MOST_PATTERNS {
            return Err(format!("more than {MOST_PATTERNS} regular expressions"));
        }
        let built = RegexBuilder::new(&self.value()?).size_limit(MOST_PATTERN_BYTES).build();
        built.map(Test::Matches).map_err(|error| error.to_string())
    }

    fn value(&mut self) -> Result<String, String> {
        Ok(self.operand()?.join("."))
    }

    /// The parts of a selector. A bare value looks like one.
    fn operand(&mut self) -> Result<Vec<String>, String> {
        let mut parts = vec![self.part()?];
        while parts.len() <= MOST_DEPTH {
            let is_bracket = self.sign("[");
            if !is_bracket && !self.sign(".") {
                return Ok(parts);
            }
            parts.push(self.part()?);
            if is_bracket && !self.sign("]") {
                return Err(self.expected("`]`"));
            }
        }
        Err(format!("a selector has more than {MOST_DEPTH} parts"))
    }

    fn part(&mut self) -> Result<String, String> {
        if self.sign("`") {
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

    fn word(&mut self, word: &str) -> bool {
        split_word(self.rest.trim_start()).0 == word && self.sign(word)
    }

    fn sign(&mut self, sign: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn expected(&self, what: &str) -> String {
        format!("expected {what} at {:?}", &self.rest[..self.rest.floor_char_boundary(40)])
    }
}

fn split_word(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_-/:".contains(c));
    text.split_at(end.unwrap_or(text.len()))
}

const MOST_DEPTH: usize = 32;
const MOST_TESTS: usize = 256;
const MOST_PATTERNS: usize = 16;
/// Of one that is compiled.
const MOST_PATTERN_BYTES: usize = 2 << 20;

//! Finds the statements with which a stored program ends transactions. A server refuses them inside XA.

use super::rollbacks::Rollbacks;
use super::{Token, Word, tokenize};
use crate::{Catalog, SqlMode};

/// What a statement or the body of a procedure does to its caller's transaction.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TransactionControl {
    /// It has a statement that commits or rolls back.
    pub may_end: bool,
    pub rollbacks: Rollbacks,
    /// It commits before it can use a table.
    pub commits_first: bool,
    /// It has a condition or a handler, and so may skip statements.
    pub has_branches: bool,
    /// The procedures that it calls, without their database.
    pub calls: Vec<String>,
}

impl TransactionControl {
    /// Reads as much of the text as is valid.
    pub fn of(mut text: &[u8], catalog: &Catalog, mode: SqlMode) -> Self {
        let (mut control, mut depth, mut is_at_start) = (TransactionControl::default(), 0, true);
        while let Some((part, rest)) =
            tokenize(text, catalog, mode).ok().filter(|_| !text.is_empty())
        {
            for tokens in part.tokens.split(|token| token.is(text, ";")) {
                let words = Vec::from_iter(tokens.iter().map(|token| token.word(text)));
                let words = Vec::from_iter(words.iter().map(|word: &Word| &**word));
                control.scan(text, tokens, &words);
                control.rollbacks.scan(&words, depth > 0);
                let begins = words.iter().filter(|word| **word == b"begin").count();
                let own = match &words[..] {
                    [b"begin", b"not", b"atomic", own @ ..]
                    | [_, b":", b"begin", own @ ..]
                    | [b"begin", own @ ..]
                    | own => own,
                };
                match own {
                    [b"end"] | [b"end", b""] if depth > 0 => depth -= 1,
                    [b"declare", ..] => depth += begins - usize::from(own.len() < words.len()),
                    // The block of a handler runs later.
                    _ if depth > 0 => depth += begins,
                    // `SET TRANSACTION` fails inside the caller's transaction, which must then stay open.
                    [b"set", next, ..] if *next != b"transaction" && !own.contains(&&b"("[..]) => {}
                    [b"start", b"transaction", ..] | [b"commit", ..] => {
                        control.commits_first |= is_at_start
                    }
                    _ => is_at_start = false,
                }
            }
            text = rest;
        }
        control
    }

    fn scan(&mut self, text: &[u8], tokens: &[Token], words: &[&[u8]]) {
        for at in 0..words.len() {
            match &words[at..] {
                [b"call", _, b".", _, ..] => self.calls.push(tokens[at + 3].span.string(text)),
                [b"call", _, ..] => self.calls.push(tokens[at + 1].span.string(text)),
                [b"end", b"if" | b"case" | b"while" | b"for", ..]
                | [b"handler", b"for", ..]
                | [b"leave", ..] => self.has_branches = true,
                [b"create" | b"drop", b"temporary" | b"prepare", ..]
                | [b"create", _, _, b"temporary", ..]
                | [b"truncate", b"(", ..]
                | [b"rollback", b"work", b"to", ..] => {}
                [b"commit" | b"rollback"]
                | [b"commit" | b"rollback", b"" | b"work" | b"and", ..]
                | [b"start", b"transaction", ..]
                | [b"autocommit", b"=", ..]
                | [b"create" | b"alter" | b"drop" | b"rename" | b"truncate", ..] => {
                    self.may_end = true
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_comes_first_only_after_declarations() {
        let handler = "DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; COMMIT; END";
        for (body, expected) in [
            (&*format!("BEGIN {handler}; SET n = 1; START TRANSACTION; END"), (true, true)),
            (&format!("BEGIN {handler}; DELETE FROM t; COMMIT; END"), (true, false)),
            ("BEGIN SET TRANSACTION READ ONLY; START TRANSACTION; END", (true, false)),
            ("BEGIN IF n THEN DO 1; COMMIT; END IF; END", (true, false)),
            (
                "BEGIN DROP TEMPORARY TABLE t; ROLLBACK TO s; DO TRUNCATE(1, 0), 'commit'; END",
                (false, false),
            ),
        ] {
            let control =
                TransactionControl::of(body.as_bytes(), &Catalog::default(), SqlMode::default());
            assert_eq!((control.may_end, control.commits_first), expected, "{body}");
        }
    }
}

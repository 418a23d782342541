//! Glob patterns for files, objects and the sides of a join.
//!
//! `*` matches any characters, `?` one character, `[a-c]` one in the set, and `[!a-c]` or `[^a-c]` one
//! outside it. `**` as a whole path component matches any folders, and `{a,b}` expands to two patterns
//! ([`expand_braces`]). A backslash escapes the next character, as in Hadoop's `FileSystem.globStatus`.
//! `names.rs` searches the file system; callers try the literal name first.

#[doc(hidden)]
pub use crate::deprecated::input_pattern::*;

/// The maximum number of patterns that brace expansion may produce.
const MAX_ALTERNATIVES: usize = 10_000;
const SPECIAL: [char; 5] = ['*', '?', '[', '{', '\\'];

/// Whether a name contains glob syntax.
pub fn is_pattern(name: &str) -> bool {
    name.contains(SPECIAL)
}

/// The pattern that matches exactly this name.
pub fn escaped(name: &str) -> String {
    let mut pattern = String::with_capacity(name.len());
    for ch in name.chars() {
        if SPECIAL.contains(&ch) {
            pattern.push('\\');
        }
        pattern.push(ch);
    }
    pattern
}

/// The leading literal components of a pattern, never including the last one. All matches lie below them.
pub fn fixed_folders(pattern: &str) -> Vec<String> {
    let parts: Vec<&str> = pattern.trim_end_matches('/').split('/').collect();
    let name = |part: &&str| Pattern::parse(part).ok().filter(|_| !has_braces(part))?.name();
    parts[..parts.len() - 1].iter().map_while(name).collect()
}

fn has_braces(pattern: &str) -> bool {
    unescaped_chars(pattern).any(|(_, ch)| ch == '{')
}

/// The unescaped characters and their positions.
fn unescaped_chars(pattern: &str) -> impl Iterator<Item = (usize, char)> {
    let mut letters = pattern.char_indices();
    std::iter::from_fn(move || {
        loop {
            match letters.next()? {
                (_, '\\') => drop(letters.next()),
                found => return Some(found),
            }
        }
    })
}

/// Expands `{a,b}` into one pattern per alternative.
pub fn expand_braces(pattern: &str) -> Result<Vec<String>, PatternError> {
    let (mut depth, mut start, mut choices, mut braces) = (0, 0, Vec::new(), None);
    for (at, ch) in unescaped_chars(pattern) {
        match ch {
            '{' if depth == 0 => (depth, start, braces) = (1, at + 1, Some((at, None))),
            '{' => depth += 1,
            ',' if depth == 1 => {
                choices.push(&pattern[start..at]);
                start = at + 1;
            }
            '}' if depth == 1 => {
                choices.push(&pattern[start..at]);
                braces = braces.map(|(open, _)| (open, Some(at + 1)));
                break;
            }
            '}' if depth > 1 => depth -= 1,
            _ => {}
        }
    }
    let Some((open, end)) = braces else { return Ok(vec![pattern.to_owned()]) };
    let end: usize = end.ok_or(PatternError::UnclosedBrace)?;
    let mut all = Vec::new();
    for choice in choices {
        all.extend(expand_braces(&format!("{}{choice}{}", &pattern[..open], &pattern[end..]))?);
        if all.len() > MAX_ALTERNATIVES {
            return Err(PatternError::TooManyAlternatives);
        }
    }
    Ok(all)
}

/// A pattern without braces, for a whole path or a part of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    text: String,
    tokens: Vec<Token>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Literal(char),
    /// `?`
    One,
    /// `[a-c]` or `[!a-c]`
    Class {
        ranges: Vec<(char, char)>,
        negated: bool,
    },
    /// `*`
    Any,
    /// `**/`
    Folders,
    /// A trailing `**`.
    Rest,
}

impl Pattern {
    /// Parses a pattern. Braces are literal here; see [`expand_braces`].
    pub fn parse(text: &str) -> Result<Pattern, PatternError> {
        let mut tokens = Vec::new();
        let mut rest = text.chars().peekable();
        while let Some(ch) = rest.next() {
            let token = match ch {
                '\\' => Token::Literal(rest.next().ok_or(PatternError::TrailingBackslash)?),
                '?' => Token::One,
                '[' => parse_class(&mut rest)?,
                '*' if rest.next_if_eq(&'*').is_none() => Token::Any,
                '*' => {
                    let before = tokens.last();
                    let begins =
                        matches!(before, None | Some(Token::Literal('/') | Token::Folders));
                    match rest.next() {
                        None if begins => Token::Rest,
                        Some('/') if begins => Token::Folders,
                        _ => return Err(PatternError::MisplacedGlobstar),
                    }
                }
                ch => Token::Literal(ch),
            };
            // A repeated `**/` is redundant.
            if token != Token::Folders || tokens.last() != Some(&Token::Folders) {
                tokens.push(token);
            }
        }
        Ok(Pattern { text: text.to_owned(), tokens })
    }

    /// The source text of the pattern.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The literal name, if the pattern has no wildcards.
    pub fn name(&self) -> Option<String> {
        let ch = |token: &Token| match token {
            Token::Literal(ch) => Some(*ch),
            _ => None,
        };
        self.tokens.iter().map(ch).collect()
    }

    /// Whether it matches a text in which slashes are ordinary characters.
    pub fn matches(&self, text: &str) -> bool {
        self.matches_with(text, |_| true)
    }

    /// Whether it matches a path: `**` is the only wildcard that matches slashes.
    pub fn matches_path(&self, path: &str) -> bool {
        self.matches_with(path, |ch| ch != '/')
    }

    /// `may` selects the characters that `*`, `?` and `[..]` can match.
    fn matches_with(&self, text: &str, may: impl Fn(char) -> bool) -> bool {
        // Backtracking points: the last `*` consumes one more character, or the last `**` one more folder.
        // Earlier wildcards need no retry, because what follows them already matches as early as possible.
        let (mut star, mut folders) = (None, None);
        let (mut token, mut rest) = (0, text.chars());
        loop {
            let here = rest.clone();
            let matches = match self.tokens.get(token) {
                Some(Token::Rest) => return true,
                Some(Token::Any) => {
                    star = Some((token + 1, here.clone()));
                    true
                }
                Some(Token::Folders) => {
                    (star, folders) = (None, Some((token + 1, here.clone())));
                    true
                }
                Some(one) => rest.next().is_some_and(|ch| match one {
                    Token::Literal(wanted) => ch == *wanted,
                    Token::Class { ranges, negated } => {
                        let within = |&(first, last)| (first..=last).contains(&ch);
                        may(ch) && ranges.iter().any(within) != *negated
                    }
                    _ => may(ch),
                }),
                None if here.as_str().is_empty() => return true,
                None => false,
            };
            if matches {
                token += 1;
                continue;
            }
            let longer = star.take().and_then(|(behind, mut from)| {
                from.next().filter(|ch| may(*ch)).map(|_| (behind, from))
            });
            if let Some((behind, from)) = longer {
                (token, rest) = (behind, from.clone());
                star = Some((behind, from));
                continue;
            }
            let Some((behind, mut from)) = folders.take() else { return false };
            if !from.any(|ch| ch == '/') {
                return false;
            }
            (token, rest) = (behind, from.clone());
            folders = Some((behind, from));
        }
    }
}

/// Parses a character class after its `[`. A `]` in first position is literal.
fn parse_class(rest: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Result<Token, PatternError> {
    let negated = rest.next_if(|ch| matches!(ch, '!' | '^')).is_some();
    let mut ranges = Vec::new();
    loop {
        let first = match rest.next().ok_or(PatternError::UnclosedBracket)? {
            ']' if !ranges.is_empty() => return Ok(Token::Class { ranges, negated }),
            '\\' => rest.next().ok_or(PatternError::UnclosedBracket)?,
            ch => ch,
        };
        let mut behind = rest.clone();
        let last = match (behind.next(), behind.next()) {
            (Some('-'), Some(last)) if last != ']' => {
                *rest = behind;
                if last == '\\' { rest.next().ok_or(PatternError::UnclosedBracket)? } else { last }
            }
            _ => first,
        };
        ranges.push((first, last));
    }
}

/// Why a glob pattern is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("unclosed {{: missing }}")]
    UnclosedBrace,
    #[error("unclosed [: missing ]")]
    UnclosedBracket,
    #[error("its braces expand to more than {MAX_ALTERNATIVES} patterns")]
    TooManyAlternatives,
    #[error("it ends with an unescaped backslash")]
    TrailingBackslash,
    #[error("** must be a whole path component, between slashes")]
    MisplacedGlobstar,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, name: &str) -> bool {
        Pattern::parse(pattern).unwrap().matches_path(name)
    }

    #[test]
    fn a_backslash_takes_the_special_meaning_from_the_letter_behind_it() {
        for (pattern, matching, other) in [
            (r"report \[1\].txt", "report [1].txt", "report 1.txt"),
            (r"part\*", "part*", "part1"),
            (r"a\?", "a?", "ab"),
            (r"a\\*", r"a\b", "ab"),
            (r"\a", "a", r"\a"),
            (r"\{a,b\}", "{a,b}", "a"),
            (r"[\]a]", "]", r"\"),
            (r"[\!a]", "!", "b"),
            (r"[a\-c]", "-", "b"),
            (r"[\a-\c]", "b", "-"),
        ] {
            assert!(matches(pattern, matching), "{pattern} {matching}");
            assert!(!matches(pattern, other), "{pattern} {other}");
            assert!(matches(&escaped(matching), matching), "{matching}");
            assert_eq!(Pattern::parse(&escaped(matching)).unwrap().name().unwrap(), matching);
        }
        assert!(Pattern::parse("a\\").is_err());
    }

    #[test]
    fn letters_in_brackets_are_ranges_and_may_be_negated_in_both_ways() {
        for (pattern, matching, other) in [
            ("[a-c]", "b", "d"),
            ("[!a-c]", "d", "b"),
            ("[^a-c]", "^", "c"),
            ("[]a]", "]", "b"),
            ("[!]a]", "b", "]"),
            ("[a-]", "-", "b"),
            ("[a^!]", "^", "b"),
            ("[?*[]", "[", "a"),
        ] {
            assert!(matches(pattern, matching) && !matches(pattern, other), "{pattern}");
        }
        for wrong in ["[a", "[]", "[!]", "[", "a**", "**a", "***", "a/**b"] {
            assert!(Pattern::parse(wrong).is_err(), "{wrong}");
        }
    }

    /// Tries every way in which a pattern of these letters might fit.
    fn naive(pattern: &str, path: &str, begins: bool) -> bool {
        let (Some(first), ch) = (pattern.chars().next(), path.chars().next()) else {
            return path.is_empty();
        };
        let behind = |text: &str| text.chars().skip(1).collect::<String>();
        if let Some(rest) = pattern.strip_prefix("**/").filter(|_| begins) {
            let mut folders = path.match_indices('/').map(|(at, _)| &path[at + 1..]);
            return naive(rest, path, true) || folders.any(|path| naive(rest, path, true));
        }
        match (first, ch) {
            _ if pattern == "**" && begins => true,
            ('*', Some(ch)) if ch != '/' && naive(pattern, &behind(path), false) => true,
            ('*', _) => naive(&pattern[1..], path, false),
            ('?', Some(ch)) => ch != '/' && naive(&pattern[1..], &behind(path), false),
            (_, Some(ch)) => first == ch && naive(&behind(pattern), &behind(path), ch == '/'),
            (_, None) => false,
        }
    }

    #[test]
    fn what_fits_is_what_a_search_through_all_ways_finds() {
        let mut random = fastrand::Rng::with_seed(11);
        let mut found = 0;
        for _ in 0..50_000 {
            let mut text = |tokens: &[&str], most: usize| {
                (0..random.usize(..=most)).map(|_| tokens[random.usize(..tokens.len())]).collect()
            };
            let pattern: String = text(&["a", "b", "/", "*", "?", "/**/"], 7);
            let path: String = text(&["a", "b", "/", "é"], 8);
            let Ok(compiled) = Pattern::parse(&pattern) else { continue };
            let expected = naive(&pattern, &path, true);
            found += u32::from(expected);
            assert_eq!(compiled.matches_path(&path), expected, "{pattern} {path}");
        }
        assert!(found > 1_000, "{found}");
        // Nor does it take long if there are many ways.
        assert!(!matches(&("*a".repeat(30) + "b"), &"a".repeat(3_000)));
    }

    #[test]
    fn a_text_is_fitted_across_its_slashes_and_a_path_is_not() {
        let pattern = Pattern::parse("left*").unwrap();
        assert!(pattern.matches("left/part-0") && !pattern.matches_path("left/part-0"));
        let any = Pattern::parse("a/**").unwrap();
        assert!(any.matches_path("a/b/c") && !any.matches_path("a"));
    }

    #[test]
    fn braces_stand_for_each_of_their_choices() {
        for (pattern, expected) in [
            ("a", Ok(vec!["a"])),
            ("{a,b}c", Ok(vec!["ac", "bc"])),
            ("x{1,2{3,4}}{,y}", Ok(vec!["x1", "x1y", "x23", "x23y", "x24", "x24y"])),
            (r"\{a,b\}", Ok(vec![r"\{a,b\}"])),
            (r"{a\,b,c\}}", Ok(vec![r"a\,b", r"c\}"])),
            ("a}{b}", Ok(vec!["a}b"])),
            ("{a", Err(())),
            (r"{a\}", Err(())),
        ] {
            let expected = expected.map(|all| all.into_iter().map(str::to_owned).collect());
            assert_eq!(expand_braces(pattern).map_err(drop), expected, "{pattern}");
        }
        assert!(expand_braces(&"{a,b}".repeat(20)).is_err());
    }

    #[test]
    fn what_fits_lies_beneath_the_parts_before_the_first_that_is_special() {
        for (pattern, folders) in [
            ("a/c/*.gz", &["a", "c"][..]),
            ("a/c*/d", &["a"]),
            ("/c*/", &[""]),
            ("{a,b}/d", &[]),
            ("*", &[]),
            (r"a/\*\{/b/c?", &["a", "*{", "b"]),
            ("a/b", &["a"]),
        ] {
            assert_eq!(fixed_folders(pattern), folders, "{pattern}");
        }
    }
}

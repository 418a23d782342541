//! The patterns of `KEYS`, `MATCH` and `PSUBSCRIBE`: `*`, `?`, `[a-c]`, `[^a]`, and `\` before any of them.

/// As in Redis, a pattern of more than a thousand stars matches nothing; nor does one that would take
/// more than four million steps beyond the length of the text.
#[must_use]
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_with_cost(pattern, text).0
}

/// Like [`matches()`], and also returns the number of steps. Backtracks only to the last star.
#[must_use]
pub fn matches_with_cost(pattern: &[u8], text: &[u8]) -> (bool, usize) {
    let (mut at, mut read, mut stars, mut steps) = (0, 0, 0, 0);
    let mut last_star = None;
    while read < text.len() && stars <= MAX_STARS && steps <= MAX_STEPS + text.len() {
        if pattern.get(at) == Some(&b'*') {
            (at, stars) = (at + 1, stars + 1);
            last_star = Some((at, read));
            continue;
        }
        let (holds, length) = match_one(&pattern[at..], text[read]);
        steps += length;
        if holds {
            (at, read) = (at + length, read + 1);
        } else if let Some((behind, taken)) = &mut last_star {
            *taken += 1;
            (at, read) = (*behind, *taken);
        } else {
            break;
        }
    }
    let last_stars = pattern[at..].iter().take_while(|byte| **byte == b'*').count();
    (read == text.len() && at + last_stars == pattern.len(), steps + last_stars)
}

/// Whether the pattern's first part matches this byte, and its length.
fn match_one(pattern: &[u8], byte: u8) -> (bool, usize) {
    match pattern {
        [] => (false, 1),
        [b'?', ..] => (true, 1),
        [b'\\', escaped, ..] => (*escaped == byte, 2),
        [b'[', class @ ..] => {
            let is_negated = class.first() == Some(&b'^');
            let (mut rest, mut is_in) = (&class[usize::from(is_negated)..], false);
            loop {
                let (a, b, length) = match *rest {
                    [] | [b']', ..] => break,
                    [b'\\', escaped, ..] => (escaped, escaped, 2),
                    [a, b'-', b, ..] => (a.min(b), a.max(b), 3),
                    [plain, ..] => (plain, plain, 1),
                };
                is_in |= (a..=b).contains(&byte);
                rest = &rest[length..];
            }
            (is_in != is_negated, pattern.len() - rest.len().saturating_sub(1))
        }
        [plain, ..] => (*plain == byte, 1),
    }
}

const MAX_STARS: usize = 1000;
const MAX_STEPS: usize = 4_000_000;

#[cfg(test)]
mod tests {
    #[test]
    fn patterns_match_as_in_redis() {
        let holds = |pattern: &str, text: &str| super::matches(pattern.as_bytes(), text.as_bytes());
        for pattern in ["*", "h?llo", "h*o", "h[a-f]llo", "h[^x]l*", "*l*l*", r"\hello", "hell[o"] {
            assert!(holds(pattern, "hello"), "{pattern}");
        }
        for pattern in ["", "h", "h[^e]llo", r"h\*", "*x*", "hello?", "h[]llo"] {
            assert!(!holds(pattern, "hello"), "{pattern}");
        }
        assert!(!holds(&format!("{}b", "a*".repeat(60)), &"a".repeat(500)));
    }
}

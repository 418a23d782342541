//! Splits a JSON object into its members as they are written, which keeps their order and all digits.

/// Each name, with its quotes, and each value. The text must be valid JSON; only an object has members.
#[must_use]
pub fn split(json: &str) -> Vec<(&str, &str)> {
    let Some(body) = json.trim_start().strip_prefix('{') else { return Vec::new() };
    let (mut members, mut name, mut start, mut depth) =
        (Vec::new(), None::<&str>, 0_usize, 0_isize);
    let (mut bytes, mut in_string) = (body.bytes().enumerate(), false);
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b':' if depth == 0 => (name, start) = (Some(body[start..at].trim()), at + 1),
            b',' | b'}' if depth == 0 => {
                members.extend(name.take().map(|name| (name, body[start..at].trim())));
                start = at + 1;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outermost_separators_count() {
        let members = split(r#" {"b\":" : [1,{"c":"}\\"}], "é":1.50 } "#);
        assert_eq!(members, [(r#""b\":""#, r#"[1,{"c":"}\\"}]"#), (r#""é""#, "1.50")]);
        assert!(split("{ }").is_empty() && split(r#"[{"a":1}]"#).is_empty());
    }
}

//! The quoting of CSV fields (RFC 4180), for the built-in jobs and for `synod tables import`.
//!
//! The callers decide what a misplaced quote means: a job takes it for text, and an import fails.

/// The index of the closing quote in `text`, which starts after a field's opening quote. That
/// is the first quote that is not doubled.
#[inline]
pub fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut from = 0;
    loop {
        let at = from + memchr::memchr(b'"', &text[from..])?;
        if text.get(at + 1) != Some(&b'"') {
            return Some(at);
        }
        from = at + 2;
    }
}

/// The value of a field, given the text between its quotes: each doubled quote becomes one.
pub fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(text.len());
    while let Some(quote) = memchr::memchr(b'"', text) {
        value.extend_from_slice(&text[..=quote]);
        text = text.get(quote + 2..).unwrap_or_default();
    }
    value.extend_from_slice(text);
    value
}

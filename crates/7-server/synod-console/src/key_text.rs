//! Escapes arbitrary bytes as one line of text: non-printable bytes as `\xNN`, and a backslash as `\\`.

use bytes::Bytes;

use super::error::PageError;

/// Of a key in a link. Two of them, each byte escaped and encoded, fit the headers of a request.
pub(super) const MAX_KEY_BYTES: usize = 1024;

pub(super) fn escape(bytes: &[u8]) -> String {
    let by_number = |byte: &u8| format!("\\x{byte:02x}");
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' => text.push_str("\\\\"),
                c if is_invisible(c) => text.extend(c.to_string().as_bytes().iter().map(by_number)),
                c => text.push(c),
            }
        }
        text.extend(chunk.invalid().iter().map(by_number));
    }
    text
}

/// Controls, and what has no width or turns the direction: one key could look like another.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The inverse of [`escape`].
pub(super) fn read(text: &str) -> Result<Bytes, PageError> {
    let invalid = || PageError::invalid(r"In a key, write a backslash as \\ and any byte as \xNN.");
    let digit = |c: &u8| char::from(*c).to_digit(16).map(|digit| digit as u8).ok_or_else(invalid);
    let (mut key, mut rest) = (Vec::new(), text.as_bytes());
    while key.len() <= MAX_KEY_BYTES {
        let (byte, behind) = match rest {
            [] => return Ok(key.into()),
            [b'\\', b'\\', behind @ ..] => (b'\\', behind),
            [b'\\', b'x', high, low, behind @ ..] => (digit(high)? * 16 + digit(low)?, behind),
            [b'\\', ..] => return Err(invalid()),
            [byte, behind @ ..] => (*byte, behind),
        };
        key.push(byte);
        rest = behind;
    }
    Err(PageError::invalid(format!(
        "The key exceeds the console's limit of {MAX_KEY_BYTES} bytes."
    )))
}

/// As much of a key as a link holds.
pub(super) fn linkable(key: &[u8]) -> &[u8] {
    &key[..key.len().min(MAX_KEY_BYTES)]
}

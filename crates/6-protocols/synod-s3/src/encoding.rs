//! Percent-encoding as S3 does it, hexadecimal digests, and quoted ETags.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{Code, Result};

/// Keeps slashes.
pub fn encode_path(text: &str) -> String {
    utf8_percent_encode(text, PATH).collect()
}

pub(crate) fn encode_component(text: &str) -> String {
    utf8_percent_encode(text, COMPONENT).collect()
}

pub(crate) fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| Code::InvalidURI.because("the address is not UTF-8"))?.into_owned())
}

/// For showing an address, which need not be valid.
pub fn decode_lossy(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

pub(crate) fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let (mut bytes, mut digits) = ([0; N], text.chars().map(|digit| digit.to_digit(16)));
    for byte in &mut bytes {
        *byte = (digits.next()?? * 16 + digits.next()??) as u8;
    }
    digits.next().is_none().then_some(bytes)
}

/// An ETag as it is sent.
pub fn quoted(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// Clients send ETags with and without quotes.
pub fn unquoted(etag: &str) -> &str {
    etag.trim().trim_matches('"')
}

const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH: &AsciiSet = &COMPONENT.remove(b'/');

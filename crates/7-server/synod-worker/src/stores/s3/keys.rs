//! Passes keys that the client's path type cannot represent through HTTP extensions.
//!
//! A key is arbitrary text. The client's paths reject some keys (`a//b`, `a/../b`, control characters) and
//! alter others (a leading or trailing slash), and one such key fails a whole listing. So the client sees
//! placeholders and numbers, while `bucket.rs` above it and `http.rs` below it use the real keys. A request
//! carries its key in an extension, and a listing response carries all of its keys.

use std::fmt::Write;

use bytes::Bytes;
use hyper::Uri;
use hyper::http::uri::PathAndQuery;
use object_store::client::HttpRequest;
use object_store::path::Path;
use object_store::{Extensions, GetOptions};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::unescape;

/// The placeholder path of a request that carries its key. It appears in error messages.
const STAND_IN: &str = "the-key-named-above";

/// The key that a request is about.
#[derive(Clone, Debug)]
struct Carried(String);

/// The keys of a listing, in its order.
#[derive(Clone, Debug)]
struct Listed(Vec<String>);

/// The path and options for a key: the key itself if possible, or else the placeholder and an extension.
pub(super) fn ask_for(key: &str, mut options: GetOptions) -> (Path, GetOptions) {
    match Path::parse(key) {
        Ok(path) if path.as_ref() == key => (path, options),
        _ => {
            options.extensions.insert(Carried(key.to_owned()));
            (Path::from(STAND_IN), options)
        }
    }
}

/// Replaces the placeholder in the URL with the carried key. Returns whether it did, in which case the
/// request must be signed again.
pub(super) fn put_in_place(request: &mut HttpRequest) -> bool {
    let Some(Carried(key)) = request.extensions_mut().remove() else { return false };
    let mut address = request.uri().clone().into_parts();
    let before = request.uri().path().strip_suffix(STAND_IN);
    let mut path = before.expect("the client writes what it was asked for").to_owned();
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    path.extend(utf8_percent_encode(&key, ESCAPED));
    if let Some(query) = request.uri().query() {
        path = format!("{path}?{query}");
    }
    let path: PathAndQuery = path.parse().expect("nothing is in it that an address cannot hold");
    address.path_and_query = Some(path);
    *request.uri_mut() = Uri::from_parts(address).expect("only its path is another one");
    true
}

/// Moves a listing's keys into an extension, and replaces them with their indices, which are valid paths.
pub(super) fn set_aside(
    listing: &[u8],
    extensions: &mut Extensions,
) -> Result<Bytes, quick_xml::Error> {
    let text = str::from_utf8(listing).map_err(quick_xml::encoding::EncodingError::from)?;
    let (mut left, mut rest) = (String::with_capacity(text.len()), text);
    let mut keys = Vec::new();
    while let Some((before, behind)) = rest.split_once(OPEN)
        && let Some((key, behind)) = behind.split_once(CLOSE)
    {
        write!(left, "{before}{OPEN}{}{CLOSE}", keys.len()).expect("a string takes all");
        keys.push(unescape(key)?.into_owned());
        rest = behind;
    }
    left.push_str(rest);
    extensions.insert(Listed(keys));
    Ok(left.into())
}

/// The keys that were set aside.
pub(super) fn take_listed(extensions: &mut Extensions) -> Vec<String> {
    extensions.remove().map(|Listed(keys)| keys).unwrap_or_default()
}

const OPEN: &str = "<Key>";
const CLOSE: &str = "</Key>";

//! The headers that are stored with an object.
//!
//! A value need not be UTF-8, so each byte is stored as the character with its number.

use std::collections::BTreeMap;

use hyper::HeaderMap;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use synod_request::objects::property::{ACL, TAGS};

use crate::xml::{Document, parsable};
use crate::{Code, Request, Result, S3Error, Tags, acl};

/// By the header's name in lower case.
pub type Properties = BTreeMap<String, String>;

/// What an upload stores.
pub fn of_request(request: &Request) -> Result<Properties> {
    let mut properties = Properties::new();
    // As in MinIO, a parameter can stand for a header. `Expires` belongs to a signature of version 2.
    for (name, value) in &request.query {
        let header = STANDARD.iter().find(|known| known.eq_ignore_ascii_case(name));
        if let Some(&name) = header.filter(|name| **name != "expires" && !value.is_empty()) {
            HeaderValue::try_from(value).map_err(|_| invalid_header(name))?;
            properties.insert(name.to_owned(), value.bytes().map(char::from).collect());
        }
    }
    for name in request.headers.keys().map(HeaderName::as_str).filter(|name| is_metadata(name)) {
        let mut value = String::from_iter(request.joined_header(name).into_iter().map(char::from));
        if name == "content-encoding" {
            let others = value.split(',').filter(|coding| coding.trim() != "aws-chunked");
            value = Vec::from_iter(others).join(",").trim().to_owned();
        }
        if !value.is_empty() || name.starts_with(USER_PREFIX) {
            properties.insert(name.to_owned(), value);
        }
    }
    if properties.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_BYTES {
        return Err(Code::MetadataTooLarge
            .because(format!("the metadata exceeds the limit of {MAX_BYTES} bytes")));
    }
    let tags = Tags::of_request(request)?.stored();
    properties.extend(tags.map(|tags| (TAGS.to_owned(), tags)));
    properties.extend(acl::of_request(request)?.map(|name| (ACL.to_owned(), name)));
    Ok(properties)
}

/// What a download returns, after the request's parameters `response-*`.
pub fn to_headers(properties: &Properties, request: &Request) -> Result<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(16);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(DEFAULT_TYPE));
    let stored = properties.iter().filter(|(name, _)| is_metadata(name));
    let stored = stored.map(|(name, value)| (name.as_str(), bytes_of(value)));
    let requested = request.query.iter().filter_map(|(name, value)| {
        let name = name.strip_prefix("response-").filter(|name| STANDARD.contains(name))?;
        Some((name, value.as_bytes().to_vec()))
    });
    for (name, value) in stored.chain(requested) {
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
        let (name, value) = header.ok_or_else(|| invalid_header(name))?;
        headers.insert(name, value);
    }
    if let Some(tags) = properties.get(TAGS) {
        headers.insert("x-amz-tagging-count", tags.split('&').count().into());
    }
    Ok(headers)
}

/// Writes what MinIO adds to an entry of a listing with `metadata=true`.
pub fn describe(properties: &Properties, xml: &mut Document) {
    // Each name becomes that of an element, which allows fewer characters than a header.
    let fits = |name: &str| {
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    xml.element("UserMetadata", |xml| {
        for (name, value) in properties.iter().filter(|(name, _)| is_metadata(name) && fits(name)) {
            let name = if name.starts_with(USER_PREFIX) { capitalized(name) } else { name.clone() };
            xml.text(&name, parsable(&String::from_utf8_lossy(&bytes_of(value))));
        }
    });
    xml.optional("UserTags", properties.get(TAGS));
}

/// False for the other properties, such as checksums.
pub fn is_metadata(name: &str) -> bool {
    name.starts_with(USER_PREFIX) || STANDARD.contains(&name)
}

fn bytes_of(stored: &str) -> Vec<u8> {
    stored.chars().map(|letter| letter as u8).collect()
}

/// Such as `X-Amz-Meta-Team`, which is how MinIO's clients look a name up.
fn capitalized(name: &str) -> String {
    let before = std::iter::once('-').chain(name.chars());
    let capitalize =
        |(own, before): (char, char)| if before == '-' { own.to_ascii_uppercase() } else { own };
    name.chars().zip(before).map(capitalize).collect()
}

fn invalid_header(name: &str) -> S3Error {
    Code::InvalidArgument.because(format!("{name} is not a valid header"))
}

const USER_PREFIX: &str = "x-amz-meta-";
const STANDARD: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// The content type of an object that was stored without one.
pub const DEFAULT_TYPE: &str = "binary/octet-stream";
const MAX_BYTES: usize = 8 * 1024;

//! The preconditions of a request for a file (RFC 9110, section 13).

use axum::http::header::{IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use chrono::format::{Parsed, StrftimeItems, parse};
use synod_files::objects::Expect;
use synod_files::{FileError, FileInfo};
use synod_protocol::objects::ObjectError;

use super::routes::{etag, failed, invalid};

/// Evaluates `If-Match`, or without it `If-Unmodified-Since`.
pub(super) fn check_unchanged(headers: &HeaderMap, file: &FileInfo) -> Result<(), ObjectError> {
    let holds = if headers.contains_key(IF_MATCH) {
        tags(headers, IF_MATCH).any(|tag| tag == "*" || tag == etag(file))
    } else if let Some(date) = headers.get(IF_UNMODIFIED_SINCE) {
        let seconds = date.to_str().ok().and_then(unix_seconds);
        let seconds = seconds.ok_or_else(|| invalid("If-Unmodified-Since must be an HTTP date"))?;
        (file.modified_ms / 1000) as i64 <= seconds
    } else {
        true
    };
    if holds { Ok(()) } else { Err(precondition_failed("the file was replaced")) }
}

/// Whether `If-None-Match` names this version.
fn is_excluded(headers: &HeaderMap, file: &FileInfo) -> bool {
    tags(headers, IF_NONE_MATCH).any(|tag| tag == "*" || tag.trim_start_matches("W/") == etag(file))
}

/// Whether a read gets status 304. An invalid date is ignored, which only costs a download.
pub(super) fn is_cached(headers: &HeaderMap, file: &FileInfo) -> bool {
    if headers.contains_key(IF_NONE_MATCH) {
        return is_excluded(headers, file);
    }
    let seconds = headers.get(IF_MODIFIED_SINCE).and_then(|date| unix_seconds(date.to_str().ok()?));
    seconds.is_some_and(|seconds| (file.modified_ms / 1000) as i64 <= seconds)
}

pub(super) fn is_conditional_write(headers: &HeaderMap) -> bool {
    [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE].iter().any(|name| headers.contains_key(name))
}

/// Evaluates the conditions of a write. Its commit must find what this returns, or they may no longer hold.
pub(super) fn expectation(
    headers: &HeaderMap,
    current: Option<&FileInfo>,
) -> Result<Expect, ObjectError> {
    let Some(file) = current else {
        return match headers.contains_key(IF_MATCH) {
            true => Err(precondition_failed("the file does not exist")),
            false => Ok(Expect::Absent),
        };
    };
    check_unchanged(headers, file)?;
    if is_excluded(headers, file) {
        Err(precondition_failed("the file already exists, and matches If-None-Match"))
    } else if tags(headers, IF_MATCH).any(|tag| tag == "*") && !headers.contains_key(IF_NONE_MATCH)
    {
        Ok(Expect::Present)
    } else {
        Ok(Expect::Id(file.id))
    }
}

/// The error of a write that had an [`expectation`].
pub(super) fn write_failed(error: FileError) -> ObjectError {
    match error {
        FileError::Changed(_) | FileError::NotFound(_) | FileError::NoBucket(_) => {
            precondition_failed("the file was replaced or removed")
        }
        other => failed(other),
    }
}

fn precondition_failed(why: &str) -> ObjectError {
    ObjectError::new(StatusCode::PRECONDITION_FAILED, why)
}

fn tags(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

fn unix_seconds(date: &str) -> Option<i64> {
    DATE_FORMATS.iter().find_map(|format| {
        let mut parsed = Parsed::new();
        parse(&mut parsed, date, StrftimeItems::new(format)).ok()?;
        Some(parsed.to_naive_datetime_with_offset(0).ok()?.and_utc().timestamp())
    })
}

const DATE_FORMATS: [&str; 3] = ["%a, %d %b %Y %T GMT", "%A, %d-%b-%y %T GMT", "%a %b %e %T %Y"];

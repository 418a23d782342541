//! DeleteObject and DeleteObjects. Deleting a missing key succeeds.

use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::join_all;
use synod_files::FileError;
use synod_files::objects::{Expect, check_key};
use synod_s3::xml::{Document, Element, malformed, parsable};
use synod_s3::{Result, check_version, dates, normalize_key};

use crate::body::RequestBody;
use crate::call::{Call, expect_etag};
use crate::responses::{document, empty, failed, precondition_failed};

pub(super) async fn one(call: &Call) -> Result<Response> {
    let size_and_time = ["x-amz-if-match-size", "x-amz-if-match-last-modified-time"]
        .map(|name| call.request.header(name));
    delete(call, &call.request.path(), call.expectation().await?, size_and_time).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

pub(super) async fn many(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    let list = Element::parse(&text, "Delete")?;
    let entries = Vec::from_iter(list.all("Object"));
    if !(1..=MAX_KEYS).contains(&entries.len())
        || entries.iter().any(|own| own.text_of("Key").is_none())
    {
        return Err(malformed(format!("expected 1 to {MAX_KEYS} objects, each with a Key")));
    }
    let is_quiet = list.text_of("Quiet").is_some_and(|own| own.trim().eq_ignore_ascii_case("true"));
    let mut xml = Document::new("DeleteResult");
    for (entry, result) in entries.iter().zip(delete_all(call, &entries).await?) {
        if result.is_ok() && is_quiet {
            continue;
        }
        xml.element(if result.is_ok() { "Deleted" } else { "Error" }, |xml| {
            xml.optional("Key", entry.text_of("Key").map(parsable))
                .optional("VersionId", entry.text_of("VersionId"));
            if let Err(error) = &result {
                error.describe(xml);
            }
        });
    }
    Ok(document(xml))
}

/// Takes one commit, unless some entries need a result of their own.
async fn delete_all(call: &Call, entries: &[&Element]) -> Result<Vec<Result<()>>> {
    if entries.iter().all(|entry| {
        matches!(expectation(entry), Ok(Expect::Anything)) && size_and_time(entry) == [None; 2]
    }) {
        match call.objects.delete(entries.iter().map(|entry| path_of(call, entry)).collect()).await
        {
            Ok(()) => return Ok(vec![Ok(()); entries.len()]),
            Err(FileError::Forbidden(_) | FileError::Invalid(_)) => {}
            Err(error) => return Err(failed(error)),
        }
    }
    let mut results = Vec::new();
    for group in entries.chunks(CONCURRENT_DELETES) {
        let deletes = Vec::from_iter(group.iter().map(|entry| delete_entry(call, entry)));
        results.extend(join_all(deletes).await);
    }
    Ok(results)
}

async fn delete_entry(call: &Call, entry: &Element) -> Result<()> {
    delete(call, &path_of(call, entry), expectation(entry)?, size_and_time(entry)).await
}

async fn delete(
    call: &Call,
    path: &str,
    mut expect: Expect,
    [size, time]: [Option<&str>; 2],
) -> Result<()> {
    if size.or(time).is_some() {
        let seen = match call.objects.head(path).await {
            Err(FileError::NotFound(_)) => return Ok(()),
            found => found.map_err(failed)?,
        };
        expect.check(path, Some(&seen)).map_err(failed)?;
        if size.is_some_and(|size| size.parse::<u64>() != Ok(seen.file.size_bytes))
            || time.is_some_and(|time| dates::parse(time) != Some(seen.file.modified_ms / 1000))
        {
            return Err(precondition_failed());
        }
        expect = Expect::Id(seen.file.id);
    }
    match call.objects.delete_if(path, expect).await {
        Err(FileError::NotFound(_)) => Ok(()),
        Err(FileError::Invalid(_)) if check_key(path).is_err() => Ok(()),
        other => other.map_err(failed),
    }
}

fn path_of(call: &Call, entry: &Element) -> String {
    format!("{}/{}", call.request.bucket, normalize_key(entry.text_of("Key").unwrap_or_default()))
}

fn size_and_time(entry: &Element) -> [Option<&str>; 2] {
    ["Size", "LastModifiedTime"].map(|name| entry.text_of(name))
}

fn expectation(entry: &Element) -> Result<Expect> {
    check_version(entry.text_of("VersionId"))?;
    Ok(entry.text_of("ETag").map_or(Expect::Anything, expect_etag))
}

const MAX_KEYS: usize = 1000;
const CONCURRENT_DELETES: usize = 25;

//! Resolves an input URL to the objects that currently match it.
//!
//! A listing returns a thousand keys at a time, each with the ETag that pins its version. As with files,
//! names that begin with `_` or `.` are skipped. Unlike with files, the listing is recursive, because a store
//! has no real folders. Folder placeholders are not inputs.

use std::path::Path;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::{Error, GetOptions, GetRange};
use synod_jobs::input::InputFile;
use synod_jobs::input::codec::{Codec, FIRST_BYTES, reading_of};
use synod_jobs::input::pattern::{Pattern, expand_braces, fixed_folders, is_pattern};
use synod_jobs::spec::MIN_AUTO_SPLIT_BYTES;
use synod_jobs::{InputFormat, JobError, Progress};

use super::bucket::{Bucket, Object};
use super::name::ObjectName;

/// Objects whose first bytes are asked for at the same time.
const CONCURRENT_READS: usize = 16;

/// The frozen objects of a name, in bytewise order of their keys.
pub(super) async fn list(
    bucket: &Bucket,
    name: &Path,
    object: &ObjectName,
    format: &InputFormat,
    progress: &Progress,
) -> Result<Vec<InputFile>, JobError> {
    let itself = match object.is_folder() {
        true => Ok(None),
        false => bucket.head(&object.key).await,
    };
    let mut found = match itself {
        Ok(Some(found)) => vec![found],
        Ok(None) => within(bucket, name, object, progress).await?,
        // Access to a folder's contents does not cover an object with the folder's name.
        Err(denied @ Error::PermissionDenied { .. }) => {
            match within(bucket, name, object, progress).await {
                Err(JobError::InputMissing { .. } | JobError::NothingMatches { .. }) => {
                    return Err(bucket.job_error(name, &denied));
                }
                found => found?,
            }
        }
        Err(error) => return Err(bucket.job_error(name, &error)),
    };
    found.sort_by(|a, b| a.key.cmp(&b.key));
    let freeze = async |found| {
        progress.step()?;
        freeze(bucket, object, found, format).await
    };
    let frozen = found.into_iter().map(freeze);
    futures_util::stream::iter(frozen).buffered(CONCURRENT_READS).try_collect().await
}

/// The objects of a name that is a folder or a pattern.
async fn within(
    bucket: &Bucket,
    name: &Path,
    object: &ObjectName,
    progress: &Progress,
) -> Result<Vec<Object>, JobError> {
    let folder = object.folder();
    let mut found = Vec::new();
    // A backslash may well be a letter of a folder's name.
    if !object.has_wildcards() {
        found = beneath(bucket, name, &folder, progress).await?;
    }
    if !found.is_empty() {
        found.retain(|object| !is_hidden(&object.key[folder.len()..]));
    } else if is_pattern(&object.key) {
        found = matches(bucket, name, object, progress).await?;
        if found.is_empty() {
            return Err(JobError::NothingMatches { pattern: name.to_owned() });
        }
    } else {
        return Err(JobError::InputMissing { path: name.to_owned() });
    }
    found.retain(|object| !object.is_folder_marker());
    Ok(found)
}

/// All objects whose keys begin with `folder`.
async fn beneath(
    bucket: &Bucket,
    name: &Path,
    folder: &str,
    progress: &Progress,
) -> Result<Vec<Object>, JobError> {
    let mut found = Vec::new();
    let mut listing = bucket.list(folder);
    while let Some(objects) =
        listing.next().await.map_err(|error| bucket.job_error(name, &error))?
    {
        progress.step()?;
        found.extend(objects);
    }
    Ok(found)
}

async fn matches(
    bucket: &Bucket,
    name: &Path,
    object: &ObjectName,
    progress: &Progress,
) -> Result<Vec<Object>, JobError> {
    let bad = |why| JobError::BadSpec { what: format!("input pattern {}: {why}", name.display()) };
    let pattern = object.key.strip_suffix('/').unwrap_or(&object.key);
    let patterns = expand_braces(pattern).map_err(bad)?;
    let patterns = patterns.iter().map(|pattern| Pattern::parse(pattern));
    let patterns: Vec<Pattern> = patterns.collect::<Result<_, _>>().map_err(bad)?;
    let folder: String =
        fixed_folders(&object.key).iter().map(|folder| format!("{folder}/")).collect();
    let mut found = beneath(bucket, name, &folder, progress).await?;
    found.retain(|found| {
        let key = found.key.as_str();
        // What matches may be a folder: then all beneath it is meant.
        let itself = !object.is_folder() && !found.is_folder_marker();
        let ends = key.match_indices('/').map(|(at, _)| at).chain(itself.then_some(key.len()));
        let mut matched = ends.filter(|&end| {
            let last = key[..end].rsplit('/').next().unwrap_or_default();
            !is_hidden(last) && patterns.iter().any(|pattern| pattern.matches_path(&key[..end]))
        });
        matched.next().is_some_and(|end| !is_hidden(&key[end..]))
    });
    Ok(found)
}

/// Whether a segment of `part`, which starts at a segment boundary, begins with `_` or `.`. The segments `.`
/// and `..` are not hidden: they are only the result of joining paths.
fn is_hidden(part: &str) -> bool {
    part.split('/').any(|name| name.starts_with(['_', '.']) && !matches!(name, "." | ".."))
}

async fn freeze(
    bucket: &Bucket,
    object: &ObjectName,
    found: Object,
    format: &InputFormat,
) -> Result<InputFile, JobError> {
    let path = object.name_of(&found.key);
    let named = Codec::ALL
        .into_iter()
        .find(|codec| path.extension().is_some_and(|extension| extension == codec.extension()));
    let (mut codec, mut whole) = (None, false);
    if !format.keep_compressed && found.bytes > 0 {
        // A small object is read whole and its reader detects the format, which saves a request here.
        let is_seen_later = named.is_none() && found.bytes <= MIN_AUTO_SPLIT_BYTES;
        let mut first = Ok(Bytes::from_static(b"-"));
        if !is_seen_later {
            let range = Some(GetRange::Bounded(0..found.bytes.min(FIRST_BYTES as u64)));
            let if_match = found.e_tag.clone();
            let options = GetOptions { range, if_match, ..GetOptions::default() };
            first = async { bucket.get(&found.key, options).await?.bytes().await }.await;
        }
        (codec, whole) = match first {
            Ok(first) => reading_of(format, &path, &first)?,
            // The reader may have permissions that the planner lacks, and will check the format.
            Err(Error::PermissionDenied { .. }) => (named, false),
            Err(error) => return Err(bucket.job_error(&path, &error)),
        };
        whole |= is_seen_later;
    }
    Ok(InputFile {
        path,
        bytes: found.bytes,
        modified: found.modified,
        codec,
        version: found.e_tag,
        whole,
    })
}

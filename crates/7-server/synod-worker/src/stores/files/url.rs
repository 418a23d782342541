//! The URLs of files, and the permissions that they need.

use std::path::Path;

use synod_files::{PERMISSION_PREFIX, check_path, directory_prefix, path_of_url};
use synod_jobs::JobError;
use synod_jobs::input::pattern::{fixed_folders, is_pattern};
use synod_jobs::input::scheme_of;
use synod_state::kv::KeyRange;

pub(crate) const SCHEME: &str = "synod";

pub(crate) fn is_file_url(url: &Path) -> bool {
    scheme_of(url) == Some(SCHEME)
}

/// A file, a directory or a pattern. It may be empty, or end with a slash.
pub(super) fn input_path(url: &Path) -> Result<&str, JobError> {
    let path = url
        .to_str()
        .and_then(path_of_url)
        .ok_or_else(|| JobError::NameNotUtf8 { path: url.into() })?;
    if path.is_empty() { Ok(path) } else { checked(url, path).and(Ok(path)) }
}

/// A directory, without a slash at its end.
pub(super) fn output_path(url: &Path) -> Result<&str, JobError> {
    checked(url, input_path(url)?)
}

fn checked<'a>(url: &Path, path: &'a str) -> Result<&'a str, JobError> {
    let path = path.strip_suffix('/').unwrap_or(path);
    let invalid = |error| JobError::BadSpec { what: format!("{}: {error}", url.display()) };
    check_path(path).map(|()| path).map_err(invalid)
}

/// What all files of a directory or a pattern start with.
pub(super) fn prefix_of(input: &str) -> String {
    directory_prefix(&if is_pattern(input) { fixed_folders(input).join("/") } else { input.into() })
}

/// The permission keys of all that an input can name. Empty for other and for invalid URLs.
pub(crate) fn input_ranges(url: &Path) -> Vec<KeyRange> {
    let Ok(path) = input_path(url) else { return Vec::new() };
    vec![KeyRange::prefix(key_of(&prefix_of(path))), KeyRange::one(key_of(path))]
}

pub(crate) fn output_range(url: &Path) -> Option<KeyRange> {
    Some(KeyRange::prefix(key_of(&directory_prefix(output_path(url).ok()?))))
}

pub(super) fn key_of(path: &str) -> String {
    format!("{PERMISSION_PREFIX}{path}")
}

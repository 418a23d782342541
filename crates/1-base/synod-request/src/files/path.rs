//! The rules for paths. A file has exactly one spelling, so a permission on a prefix cannot be bypassed, and
//! a path can be joined to a local directory without leaving it.

use super::FileError;

/// As on Linux.
pub const MAX_PATH_BYTES: usize = 4096;

/// Accepts names that are separated by single slashes, such as `logs/2026/a.txt`.
pub fn check_path(path: &str) -> Result<(), FileError> {
    check(path, path.split('/'))
}

/// Accepts what a path can start with.
pub fn check_prefix(prefix: &str) -> Result<(), FileError> {
    check(prefix, prefix.rsplit('/').skip(1))
}

/// What the paths below a directory start with. The root is the empty string.
#[must_use]
pub fn directory_prefix(directory: &str) -> String {
    let is_prefix = directory.is_empty() || directory.ends_with('/');
    if is_prefix { directory.to_owned() } else { format!("{directory}/") }
}

fn check<'a>(text: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), FileError> {
    if text.len() > MAX_PATH_BYTES {
        return Err(FileError::Invalid(format!("a path is limited to {MAX_PATH_BYTES} bytes")));
    }
    let problem = match names.find(|name| matches!(*name, "" | "." | "..")) {
        Some("") => "it must consist of names with single slashes between them",
        Some(_) => "`.` and `..` are not allowed as names",
        None if text.contains('\0') => "the character NUL is not allowed",
        None => return Ok(()),
    };
    Err(FileError::Invalid(format!("invalid path {text:?}: {problem}")))
}

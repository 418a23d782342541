//! Object URLs: `s3://BUCKET/KEY`.
//!
//! As with files, the exact name of an object means that object, whatever its characters. Otherwise `*`, `?`,
//! `[..]`, `**` and `{a,b}` make it a pattern, and any other name is a folder: all keys that begin with it
//! and a slash. There are no escapes except the backslashes of a pattern. An input key may be any text; an
//! output key must not have empty segments.

use std::path::{Path, PathBuf};

use object_store::path::Path as Key;
use synod_jobs::JobError;

/// The URL scheme.
pub(crate) const SCHEME: &str = "s3";

/// A parsed `s3://` URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ObjectName {
    pub bucket: String,
    /// All that follows the bucket's slash; empty for the whole bucket.
    pub key: String,
}

impl ObjectName {
    /// Reads a name.
    pub(super) fn parse(name: &Path) -> Result<ObjectName, JobError> {
        let bad = |what: &str| bad(name, what);
        let text = name.to_str().ok_or_else(|| bad("the name is not valid UTF-8"))?;
        let rest =
            text.strip_prefix("s3://").ok_or_else(|| bad("the name must start with s3://"))?;
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        let sound = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
        if bucket.is_empty() || !bucket.bytes().all(sound) {
            return Err(bad("expected a valid bucket name after s3://"));
        }
        Ok(ObjectName { bucket: bucket.to_owned(), key: key.to_owned() })
    }

    /// Reads the name of an output, which is a folder with or without a slash at its end.
    pub(super) fn parse_output(name: &Path) -> Result<ObjectName, JobError> {
        let found = ObjectName::parse(name)?;
        if found.key.is_empty() {
            return Ok(found);
        }
        let key = found.key.strip_suffix('/').unwrap_or(&found.key);
        // The client's keys would lose a slash at either end.
        if key.split('/').any(str::is_empty) {
            let what = "the key must not contain an empty path segment (two consecutive slashes)";
            return Err(bad(name, what));
        }
        Key::parse(key).map_err(|error| bad(name, &error.to_string()))?;
        Ok(ObjectName { key: key.to_owned(), ..found })
    }

    /// Whether the name ends with a slash, or has no key: no object is meant.
    pub(super) fn is_folder(&self) -> bool {
        self.key.is_empty() || self.key.ends_with('/')
    }

    /// What all keys in this folder begin with.
    pub(super) fn folder(&self) -> String {
        if self.is_folder() { self.key.clone() } else { format!("{}/", self.key) }
    }

    /// The key of a file in this output. Can fail, because tasks name their own side files and a written key
    /// must not contain control characters.
    pub(super) fn beneath(&self, name: &str) -> Result<Key, JobError> {
        Key::parse(format!("{}{name}", self.folder())).map_err(|_| JobError::Store {
            name: self.path(),
            what: format!("invalid object name `{}`", name.escape_debug()),
            permanent: true,
        })
    }

    /// The folders that an output lies in, the nearest first, the whole bucket last.
    pub(super) fn above(&self) -> impl Iterator<Item = ObjectName> {
        let ends: Vec<usize> = self.key.match_indices('/').map(|(at, _)| at).collect();
        let bucket = (!self.key.is_empty()).then_some(0);
        ends.into_iter()
            .rev()
            .chain(bucket)
            .map(|end| ObjectName { bucket: self.bucket.clone(), key: self.key[..end].to_owned() })
    }

    /// The URL as shown to users.
    pub(super) fn path(&self) -> PathBuf {
        self.name_of(&self.key)
    }

    /// The name of a key in the same bucket.
    pub(super) fn name_of(&self, key: &str) -> PathBuf {
        PathBuf::from(format!("s3://{}/{key}", self.bucket))
    }

    /// Whether it is a pattern, if there is no such object.
    pub(super) fn has_wildcards(&self) -> bool {
        self.key.contains(['*', '?', '[', '{'])
    }
}

fn bad(name: &Path, what: &str) -> JobError {
    JobError::BadSpec { what: format!("{}: {what}", name.display()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_of(name: &str) -> Option<String> {
        Some(ObjectName::parse(Path::new(name)).ok()?.key)
    }

    fn output(name: &str) -> Option<ObjectName> {
        ObjectName::parse_output(Path::new(name)).ok()
    }

    #[test]
    fn a_name_says_bucket_and_key_whatever_text_that_is() {
        for (name, bucket, key, folder) in [
            ("s3://b", "b", "", ""),
            ("s3://b/", "b", "", ""),
            ("s3://b/a/x y%41+", "b", "a/x y%41+", "a/x y%41+/"),
            ("s3://my.b-1/a/", "my.b-1", "a/", "a/"),
            ("s3://b//", "b", "/", "/"),
            ("s3://b//a", "b", "/a", "/a/"),
            ("s3://b/a//b/../\n", "b", "a//b/../\n", "a//b/../\n/"),
        ] {
            let found = ObjectName::parse(Path::new(name)).unwrap();
            assert_eq!((found.bucket.as_str(), found.key.as_str()), (bucket, key), "{name}");
            assert_eq!(found.folder(), folder, "{name}");
        }
        for bad in ["s3:/b/a", "s3://", "s3:///a", "s3://b?x/a"] {
            assert_eq!(key_of(bad), None, "{bad}");
        }
    }

    #[test]
    fn an_output_has_a_name_between_any_two_slashes() {
        for (name, key) in [("s3://b", ""), ("s3://b/", ""), ("s3://b/a", "a"), ("s3://b/a/", "a")]
        {
            assert_eq!(output(name).unwrap().key, key, "{name}");
        }
        for bad in ["s3://b//", "s3://b//a", "s3://b/a//", "s3://b/a//b", "s3://b/../a"] {
            assert_eq!(output(bad), None, "{bad}");
        }
        assert_eq!(output("s3://b/a\nb/"), None);
    }

    #[test]
    fn a_file_whose_name_no_key_can_hold_is_an_error_and_not_a_panic() {
        for folder in ["s3://b", "s3://b/", "s3://b/out/"] {
            let folder = output(folder).unwrap();
            assert!(folder.beneath("part-00000").is_ok());
            for bad in ["a\nb", "a\x7f", "..", "."] {
                let error = folder.beneath(bad).unwrap_err();
                assert!(error.is_permanent());
                assert!(error.to_string().contains(&bad.escape_debug().to_string()), "{error}");
            }
        }
    }

    #[test]
    fn a_name_knows_the_folders_it_lies_in() {
        let above =
            |name: &str| output(name).unwrap().above().map(|above| above.key).collect::<Vec<_>>();
        assert_eq!(above("s3://b/a/b c/d/"), ["a/b c", "a", ""]);
        assert_eq!(above("s3://b/a"), [""]);
        assert_eq!(above("s3://b"), [""; 0]);
    }
}

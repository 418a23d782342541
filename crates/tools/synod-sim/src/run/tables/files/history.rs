//! The checker of files. Each path has one writer, so its changes are ordered.
//!
//! - `file-partial`: a read returns bytes that nobody uploaded as a whole, or misses a chunk.
//! - `file-lost`: a read returns a state older than one that was acknowledged before it began.
//! - `refused-write`: a read returns a change whose client was told that it did not happen.
//! - `atomic` (`clients.rs`): a listing shows a part of a rename.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_files::FileError;

#[derive(Clone, Debug, Default)]
pub(in crate::run::tables) struct FileHistory {
    /// The first change of each path is its initial absence.
    changes: BTreeMap<String, Vec<Change>>,
}

#[derive(Clone, Debug)]
struct Change {
    /// `None` for a removal.
    contents: Option<Bytes>,
    /// `None` while it is unknown. It may then take effect at any later time.
    has_succeeded: Option<bool>,
}

impl FileHistory {
    pub fn paths(&self) -> Vec<String> {
        self.changes.keys().cloned().collect()
    }

    pub fn begin(&mut self, path: &str, contents: Option<Bytes>) {
        let absent = || vec![Change { contents: None, has_succeeded: Some(true) }];
        self.changes
            .entry(path.into())
            .or_insert_with(absent)
            .push(Change { contents, has_succeeded: None });
    }

    pub fn end<T>(&mut self, path: &str, result: &Result<T, FileError>) {
        let last = self.changes.get_mut(path).and_then(|all| all.last_mut()).expect("it has begun");
        last.has_succeeded =
            (!matches!(result, Err(FileError::Unknown(_)))).then_some(result.is_ok());
    }

    /// The number of the last acknowledged change.
    pub fn acknowledged(&self, path: &str) -> usize {
        self.changes[path]
            .iter()
            .rposition(|change| change.has_succeeded == Some(true))
            .unwrap_or(0)
    }

    /// The promise that a read breaks, if it began when `oldest` was acknowledged.
    pub fn check(&self, path: &str, oldest: usize, seen: Option<&Bytes>) -> Option<&'static str> {
        let equal = self.changes[path]
            .iter()
            .enumerate()
            .filter(|(_, change)| change.contents.as_ref() == seen);
        let broken = equal.map(|(number, change)| match change.has_succeeded {
            Some(true) if number < oldest => Some("file-lost"),
            Some(false) => Some("refused-write"),
            _ => None,
        });
        broken.min().unwrap_or(Some("file-partial"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bad_read_breaks_its_promise() {
        let (mut history, unknown) = (FileHistory::default(), FileError::Unknown(String::new()));
        for (contents, result) in [
            ("old", Ok(())),
            ("late", Err(unknown)),
            ("new", Ok(())),
            ("no", Err(FileError::NoSpace)),
        ] {
            history.begin("a", Some(contents.into()));
            history.end("a", &result);
        }
        let oldest = history.acknowledged("a");
        let broken = ["new", "late", "ne", "old", "no"]
            .map(|seen| history.check("a", oldest, Some(&seen.into())));
        assert_eq!(
            broken,
            [None, None, Some("file-partial"), Some("file-lost"), Some("refused-write")]
        );
        assert_eq!(history.check("a", oldest, None), Some("file-lost"));
    }
}

//! Resolves an input URL to the versions of files that match it now.
//!
//! A directory stands for all files below it, except for names that start with `_` or `.`.

use std::path::{Path, PathBuf};

use synod_files::{FileInfo, List, URL_PREFIX, check_path, directory_prefix};
use synod_jobs::input::InputFile;
use synod_jobs::input::codec::{Codec, FIRST_BYTES, reading_of};
use synod_jobs::input::pattern::{Pattern, expand_braces, is_pattern};
use synod_jobs::spec::MIN_AUTO_SPLIT_BYTES;
use synod_jobs::{InputFormat, JobError, Progress};

use super::{ClusterFiles, job_error, locality, url};

impl ClusterFiles {
    pub(super) fn matching(
        &self,
        url: &Path,
        progress: &Progress,
    ) -> Result<Vec<FileInfo>, JobError> {
        let path = url::input_path(url)?;
        if check_path(path).is_ok()
            && let Some(file) = self.wait(url, async |files| files.find(path).await)?
        {
            return Ok(vec![file]);
        }
        let probe = List { limit: 1, ..List::below(path) };
        let is_literal = !is_pattern(path)
            || !self.wait(url, async |files| files.list(probe).await)?.files.is_empty();
        let (prefix, patterns) = match is_literal {
            true => (directory_prefix(path), None),
            false => (url::prefix_of(path), Some(patterns_of(url, path)?)),
        };
        let (mut found, mut exists, mut next) = (Vec::new(), false, Some(String::new()));
        while let Some(after) = next {
            progress.step()?;
            let list = List { after, ..List::below(&prefix) };
            let page = self.wait(url, async |files| files.list(list).await)?;
            (exists, next) = (exists || !page.files.is_empty(), page.next);
            found.extend(page.files.into_iter().filter(|file| {
                let is_hidden =
                    file.path[prefix.len()..].split('/').any(|name| name.starts_with(['_', '.']));
                !is_hidden && patterns.as_ref().is_none_or(|all| matches(all, &file.path))
            }));
        }
        match patterns {
            Some(_) if found.is_empty() => Err(JobError::NothingMatches { pattern: url.into() }),
            None if !exists => Err(JobError::InputMissing { path: url.into() }),
            _ => Ok(found),
        }
    }

    pub(super) async fn freeze(
        &self,
        file: &FileInfo,
        format: &InputFormat,
    ) -> Result<InputFile, JobError> {
        let path = PathBuf::from(format!("{URL_PREFIX}{}", file.path));
        let is_compressed =
            Codec::ALL.iter().any(|codec| path.extension() == Some(codec.extension().as_ref()));
        let (codec, whole) = match file.size_bytes {
            0 => (None, false),
            // A small file is read whole and its reader detects the format, which saves a request here.
            ..=MIN_AUTO_SPLIT_BYTES if !is_compressed && format.lines_per_split.is_none() => {
                (reading_of(format, &path, b"-")?.0, true)
            }
            _ => {
                let read = self.connection.get(&path)?.0.files.read(file, 0..FIRST_BYTES as u64);
                let first = read.collect().await.map_err(|error| job_error(&path, &error))?;
                reading_of(format, &path, &first)?
            }
        };
        let (modified, version) =
            ((file.modified_ms as i64 / 1000, 0), Some(locality::version_of(file)));
        Ok(InputFile { path, bytes: file.size_bytes, modified, codec, version, whole })
    }
}

fn patterns_of(url: &Path, path: &str) -> Result<Vec<Pattern>, JobError> {
    let parse =
        || expand_braces(path)?.iter().map(|one| Pattern::parse(one)).collect::<Result<_, _>>();
    let bad = |why| JobError::BadSpec { what: format!("input pattern {}: {why}", url.display()) };
    parse().map_err(bad)
}

/// Whether the file matches, or a directory above it, with or without its slash.
fn matches(patterns: &[Pattern], path: &str) -> bool {
    patterns.iter().any(|pattern| {
        let slash = usize::from(pattern.as_str().ends_with('/'));
        let mut ends = path.match_indices('/').map(|(at, _)| at + slash).chain([path.len()]);
        ends.any(|end| pattern.matches_path(&path[..end]))
    })
}

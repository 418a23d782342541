//! Reads a split from the version of a file that was planned.

use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_files::{BlockingReader, FileError, FileInfo};
use synod_jobs::input::{InputFile, InputStore};
use synod_jobs::{InputFormat, JobError, Progress};

use super::{ClusterFiles, job_error, locality, url};
use crate::stores::cluster::not_an_input;

/// Files whose first chunk is read at the same time, to detect their format.
const CONCURRENT_READS: usize = 16;

impl InputStore for ClusterFiles {
    fn list(
        &self,
        url: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let freeze = |file: FileInfo| async move {
            progress.step()?;
            self.freeze(&file, format).await
        };
        let frozen =
            stream::iter(self.matching(url, progress)?).map(freeze).buffered(CONCURRENT_READS);
        self.connection.get(url)?.1.block_on(frozen.try_collect())
    }

    fn open(&self, input: &InputFile, range: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        let (file, (data, runtime)) = (self.planned(input)?, self.connection.get(&input.path)?);
        let read = |range| data.files.read(&file, range).into_reader(runtime.clone());
        // Read-ahead stops at the split's last chunk, because only one record is needed from the rest.
        let end = range
            .end
            .max(range.start)
            .min(file.size_bytes)
            .next_multiple_of(file.layout.chunk_bytes);
        let bytes = read(range.start..end).chain(read(end..u64::MAX));
        Ok(Box::new(SplitBytes { url: input.path.clone(), bytes }))
    }

    fn check_unchanged(&self, input: &InputFile) -> Result<(), JobError> {
        self.planned(input).map(drop)
    }
}

impl ClusterFiles {
    fn planned(&self, input: &InputFile) -> Result<FileInfo, JobError> {
        let path = url::input_path(&input.path)?;
        let key = url::key_of(path);
        if self
            .readable
            .as_ref()
            .is_some_and(|all| !all.iter().any(|own| own.contains(key.as_bytes())))
        {
            return Err(not_an_input(&input.path));
        }
        self.wait(&input.path, async |files| {
            let is_planned = |file: &FileInfo| Some(locality::version_of(file)) == input.version;
            files
                .find(path)
                .await?
                .filter(is_planned)
                .ok_or_else(|| FileError::Changed(path.into()))
        })
    }
}

struct SplitBytes {
    url: PathBuf,
    bytes: io::Chain<BlockingReader, BlockingReader>,
}

impl Read for SplitBytes {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.bytes.read(into).map_err(|error| match error.downcast() {
            Ok(error) => job_error(&self.url, &error).into_io(),
            Err(other) => other,
        })
    }
}

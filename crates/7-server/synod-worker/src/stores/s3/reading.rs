//! Reads an object from an offset in pieces, prefetching the next while the current one is consumed.
//!
//! Each request is conditional on the ETag seen at planning, so all pieces are of one version. The client
//! retries an interrupted piece for half a minute.

use std::io::{self, Read};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::{Error, GetOptions, GetRange, ObjectMeta};
use synod_jobs::JobError;
use synod_jobs::input::InputFile;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::bucket::{Bucket, Object};
use super::worker_local_error;

/// Bytes of a piece: two of them are held.
const PIECE_BYTES: u64 = 4 << 20;
/// Extra bytes read past the end of a range, usually enough to finish the last record.
const BEHIND_BYTES: u64 = 64 << 10;
/// The timeout for one piece.
const PIECE_LIMIT: Duration = Duration::from_secs(180);

pub(super) struct ObjectReader {
    runtime: Handle,
    source: Arc<Source>,
    /// The end of the range, including the extra bytes read past it.
    end: u64,
    /// Where the piece begins that comes after `next`.
    at: u64,
    next: Option<JoinHandle<Result<Bytes, JobError>>>,
    piece: Bytes,
}

/// What is read.
struct Source {
    bucket: Arc<Bucket>,
    name: PathBuf,
    key: String,
    bytes: u64,
    modified: (i64, i64),
    e_tag: Option<String>,
}

impl ObjectReader {
    pub(super) fn new(
        (bucket, runtime): (Arc<Bucket>, Handle),
        input: &InputFile,
        key: String,
        range: Range<u64>,
    ) -> ObjectReader {
        let InputFile { path, bytes, modified, version, .. } = input.clone();
        let source = Source { bucket, name: path, key, bytes, modified, e_tag: version };
        ObjectReader::start(runtime, source, range)
    }

    pub(super) fn whole(
        (bucket, runtime): (Arc<Bucket>, Handle),
        name: PathBuf,
        Object { key, bytes, modified, e_tag }: Object,
    ) -> ObjectReader {
        ObjectReader::start(runtime, Source { bucket, name, key, bytes, modified, e_tag }, 0..bytes)
    }

    fn start(runtime: Handle, source: Source, range: Range<u64>) -> ObjectReader {
        let end = range.end.saturating_add(BEHIND_BYTES).min(source.bytes);
        let source = Arc::new(source);
        let mut reader =
            ObjectReader { runtime, source, end, at: range.start, next: None, piece: Bytes::new() };
        reader.ask();
        reader
    }

    /// Asks for the next piece, if it is within the range.
    fn ask(&mut self) {
        let end = self.end.min(self.at + PIECE_BYTES);
        if self.at < end {
            let piece = self.source.clone().read(self.at..end);
            self.next = Some(self.runtime.spawn(piece));
            self.at = end;
        }
    }
}

impl Read for ObjectReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            if self.next.is_none() && self.at < self.source.bytes {
                // A long record goes on behind the range.
                self.end = self.source.bytes.min(self.at + PIECE_BYTES);
                self.ask();
            }
            let Some(next) = self.next.take() else { return Ok(0) };
            let gone = |_| io::Error::other("the process is shutting down");
            self.piece = self.runtime.block_on(next).map_err(gone)?.map_err(JobError::into_io)?;
            self.ask();
        }
        let read = self.piece.len().min(into.len());
        into[..read].copy_from_slice(&self.piece.split_to(read));
        Ok(read)
    }
}

impl Drop for ObjectReader {
    fn drop(&mut self) {
        if let Some(next) = &self.next {
            next.abort();
        }
    }
}

impl Source {
    async fn read(self: Arc<Self>, range: Range<u64>) -> Result<Bytes, JobError> {
        let wanted = range.end - range.start;
        let options = GetOptions {
            if_match: self.e_tag.clone(),
            range: Some(GetRange::Bounded(range)),
            ..GetOptions::default()
        };
        let read = async {
            let Some(found) = self.bucket.find(&self.key, options).await? else { return Ok(None) };
            let meta = found.meta.clone();
            Ok::<_, Error>(Some((meta, found.bytes().await?)))
        };
        let late = |_| self.failed(format!("no data received for {} s", PIECE_LIMIT.as_secs()));
        let (meta, bytes) = match tokio::time::timeout(PIECE_LIMIT, read).await.map_err(late)? {
            Ok(Some(found)) => found,
            Ok(None) => return Err(self.changed("it no longer exists")),
            Err(Error::Precondition { .. }) => return Err(self.changed("its ETag changed")),
            Err(error) => {
                return Err(worker_local_error(self.bucket.job_error(&self.name, &error)));
            }
        };
        self.compare(&meta)?;
        if bytes.len() as u64 != wanted {
            return Err(self.failed(format!("received {} bytes, expected {wanted}", bytes.len())));
        }
        Ok(bytes)
    }

    /// For stores that do not look at conditions, or have no ETags.
    fn compare(&self, meta: &ObjectMeta) -> Result<(), JobError> {
        if meta.size != self.bytes {
            return Err(self
                .changed(&format!("its size changed from {} to {} bytes", self.bytes, meta.size)));
        }
        if meta.e_tag != self.e_tag {
            return Err(self.changed("its ETag changed"));
        }
        if self.e_tag.is_none() && meta.last_modified.timestamp() != self.modified.0 {
            return Err(self.changed("its modification time changed"));
        }
        Ok(())
    }

    fn changed(&self, what: &str) -> JobError {
        JobError::InputChanged { path: self.name.clone(), what: what.to_owned() }
    }

    fn failed(&self, what: String) -> JobError {
        JobError::Store { name: self.name.clone(), what, permanent: false }
    }
}

//! The body of a download. Each chunk is reserved before it is read, and counts until it is sent.
//!
//! A slow client has one chunk in memory. Only one that keeps up gets chunks read ahead.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use synod_base::MemoryBudget;
use synod_base::memory::Reservation;
use synod_files::{FileError, FileInfo, Files, WINDOW_CHUNKS};
use synod_protocol::objects::ObjectError;
use tokio::task::JoinHandle;

use super::routes::{FileRequest, failed};

/// The first chunk is read here, so that its error gets a status. A later one cuts the response short.
pub(super) async fn contents(
    request: &FileRequest,
    file: &FileInfo,
    range: Range<u64>,
) -> Result<Body, ObjectError> {
    if range.is_empty() {
        return Ok(Body::empty());
    }
    let mut chunks = Chunks {
        files: request.files.clone(),
        file: file.clone(),
        memory: request.memory.clone(),
        unread: range,
        reads: VecDeque::new(),
        returned_at: Instant::now(),
        fast_chunks: 0,
    };
    chunks.start_read(request.reserve(chunks.chunk_bytes()).await?);
    let first = chunks.next().await.map_err(failed)?;
    let rest = stream::try_unfold(chunks, |mut chunks| async move {
        chunks.next().await.map(|next| next.map(|bytes| (bytes, chunks)))
    });
    Ok(Body::from_stream(stream::iter(first.map(Ok)).chain(rest)))
}

struct Chunks {
    files: Files,
    file: FileInfo,
    memory: MemoryBudget,
    /// What follows the last of `reads`.
    unread: Range<u64>,
    reads: VecDeque<JoinHandle<Result<Bytes, FileError>>>,
    returned_at: Instant,
    /// How many chunks in a row the client has taken within `FAST_CHUNK`.
    fast_chunks: usize,
}

impl Chunks {
    async fn next(&mut self) -> Result<Option<Bytes>, FileError> {
        let is_fast = self.returned_at.elapsed() < FAST_CHUNK;
        self.fast_chunks = if is_fast { self.fast_chunks + 1 } else { 0 };
        if self.reads.is_empty() && !self.unread.is_empty() {
            self.start_read(self.memory.reserve(self.chunk_bytes()).await);
        }
        let window = self.fast_chunks.saturating_sub(SOCKET_CHUNKS).min(WINDOW_CHUNKS);
        while self.reads.len() < window
            && !self.unread.is_empty()
            && let Ok(reserved) = self.memory.try_reserve(self.chunk_bytes())
        {
            self.start_read(reserved);
        }
        let Some(read) = self.reads.pop_front() else { return Ok(None) };
        let bytes = read.await.map_err(|stopped| FileError::Unavailable(stopped.to_string()))??;
        self.returned_at = Instant::now();
        Ok(Some(bytes))
    }

    fn start_read(&mut self, mut reserved: Reservation) {
        let start = self.unread.start;
        self.unread.start =
            (start + 1).next_multiple_of(self.file.layout.chunk_bytes).min(self.unread.end);
        let mut download = self.files.read(&self.file, start..self.unread.start);
        reserved.set_waits_for_client(false);
        self.reads.push_back(tokio::spawn(async move {
            let bytes = download.next().await?.unwrap_or_default();
            reserved.set_waits_for_client(true);
            Ok(reserved.attach(bytes))
        }));
    }

    fn chunk_bytes(&self) -> usize {
        self.file.layout.chunk_bytes.min(self.file.size_bytes) as usize
    }
}

const FAST_CHUNK: Duration = Duration::from_millis(50);
/// The kernel's buffers take this many at once, even for a client that does not read.
const SOCKET_CHUNKS: usize = 5;

//! A whole request body in an unnamed temporary file, for routes with `buffer_requests`.

use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame};
use synod_routing::route::Route;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::limits::{MAX_BUFFER_BYTES, MAX_BUFFER_FILES_BYTES};
use super::memory::BodyMemory;
use super::prefetch::Prefetched;
use super::rejection::Rejection;
use crate::state::State;

pub(super) struct BufferFile {
    file: Arc<File>,
    state: Arc<State>,
    size_bytes: u64,
    read_bytes: u64,
    reading: Option<JoinHandle<io::Result<Vec<u8>>>>,
}

impl BufferFile {
    /// Drops the trailers, which a request with a length cannot have.
    pub async fn fill(
        mut body: Prefetched<impl Body<Data = Bytes, Error = Rejection> + Unpin>,
        memory: &mut Option<BodyMemory>,
        route: &Route,
        state: &Arc<State>,
    ) -> Result<Self, Rejection> {
        let file = Arc::new(checked(state, spawn_blocking(tempfile::tempfile).await)?);
        let mut buffer =
            BufferFile { file, state: state.clone(), size_bytes: 0, read_bytes: 0, reading: None };
        loop {
            let next = poll_fn(|context| {
                let polled = body.poll_frame(context);
                if let Some(memory) = memory {
                    memory.on_poll(&polled);
                }
                polled
            });
            let next = timeout(route.response_timeout(false), next);
            let frame = next.await.map_err(|_| Rejection::SlowRequest)?.transpose()?;
            let Some(Ok(data)) = frame.map(Frame::into_data) else { return Ok(buffer) };
            let (file, offset, length) =
                (buffer.file.clone(), buffer.size_bytes, data.len() as u64);
            buffer.size_bytes += length;
            let total = state.buffer_files_bytes.fetch_add(length, Relaxed) + length;
            if buffer.size_bytes > route.max_body_bytes.min(MAX_BUFFER_FILES_BYTES) {
                return Err(Rejection::BodyTooLarge);
            } else if total > MAX_BUFFER_FILES_BYTES {
                return Err(Rejection::CannotBuffer);
            }
            checked(state, spawn_blocking(move || file.write_all_at(&data, offset)).await)?;
        }
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }
}

impl Body for BufferFile {
    type Data = Bytes;
    type Error = Rejection;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Rejection>>> {
        let BufferFile { file, state, size_bytes, read_bytes, reading } = self.get_mut();
        let length = (*size_bytes - *read_bytes).min(MAX_BUFFER_BYTES as u64);
        if length == 0 {
            return Poll::Ready(None);
        }
        let task = reading.get_or_insert_with(|| {
            let (file, offset, mut data) = (file.clone(), *read_bytes, vec![0; length as usize]);
            spawn_blocking(move || file.read_exact_at(&mut data, offset).map(|()| data))
        });
        let data = checked(state, ready!(Pin::new(task).poll(context)));
        (*reading, *read_bytes) = (None, *read_bytes + length);
        Poll::Ready(Some(data.map(|data| Frame::data(data.into()))))
    }
}

impl Drop for BufferFile {
    fn drop(&mut self) {
        self.state.buffer_files_bytes.fetch_sub(self.size_bytes, Relaxed);
    }
}

fn checked<T>(state: &State, result: Result<io::Result<T>, JoinError>) -> Result<T, Rejection> {
    result.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
        state.warn(format_args!("cannot buffer a request in the temporary directory: {error}"));
        Rejection::CannotBuffer
    })
}

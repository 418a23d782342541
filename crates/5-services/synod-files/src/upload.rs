//! [`Upload`]: cuts a stream of bytes into chunks, and commits them as a file.

use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::{
    Call, Chunk, Commit, Condition, ContentId, FileError, FileInfo, Files, Layout, Version,
    WINDOW_CHUNKS,
};

/// How often an upload shows that its client is alive.
pub const RENEW_INTERVAL: Duration = Duration::from_secs(5);

/// A file that is being written. An error or a drop aborts it. If the process dies, the cluster does so.
#[derive(Debug)]
pub struct Upload {
    files: Files,
    version: Version,
    layout: Layout,
    /// At most one chunk, which starts at `sent_bytes`.
    buffer: Vec<u8>,
    sent_bytes: u64,
    writes: JoinSet<Result<(), FileError>>,
    /// `None` once the upload has ended.
    renewals: Option<JoinHandle<()>>,
    runtime: Handle,
}

impl Upload {
    pub(crate) fn new(files: Files, version: Version, layout: Layout) -> Self {
        let renewals = Some(tokio::spawn(keep_open(files.clone(), version.clone())));
        let (buffer, writes, runtime) = (Vec::new(), JoinSet::new(), Handle::current());
        Upload { files, version, layout, buffer, sent_bytes: 0, writes, renewals, runtime }
    }

    /// Appends bytes. If the future is dropped, only some of them may have been appended.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<(), FileError> {
        self.renewals.as_ref().ok_or(FileError::UploadClosed)?;
        let chunk_bytes = self.layout.chunk_bytes as usize;
        while !bytes.is_empty() {
            let (head, rest) = bytes.split_at(bytes.len().min(chunk_bytes - self.buffer.len()));
            self.buffer.extend_from_slice(head);
            if self.buffer.len() == chunk_bytes {
                self.wait_for_writes(WINDOW_CHUNKS - 1).await?;
                self.send_buffer();
                self.buffer.reserve_exact(chunk_bytes);
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Like [`Upload::write`], but does not copy a whole chunk, and drops it once it is stored.
    #[doc(hidden)]
    pub async fn write_chunk(&mut self, bytes: Bytes) -> Result<(), FileError> {
        if !self.buffer.is_empty() || bytes.len() as u64 != self.layout.chunk_bytes {
            return self.write(&bytes).await;
        }
        self.renewals.as_ref().ok_or(FileError::UploadClosed)?;
        self.wait_for_writes(WINDOW_CHUNKS - 1).await?;
        self.send(bytes);
        Ok(())
    }

    /// Makes the file visible, in place of any other at its path. It is then durable on a majority.
    pub async fn finish(self) -> Result<FileInfo, FileError> {
        self.finish_if(Condition::Always).await
    }

    /// Like [`Upload::finish`], but fails with `Exists` or `NotFound` unless the condition holds.
    pub async fn finish_if(mut self, condition: Condition) -> Result<FileInfo, FileError> {
        self.renewals.as_ref().ok_or(FileError::UploadClosed)?;
        let size_bytes = self.sent_bytes + self.buffer.len() as u64;
        let is_inline = self.layout.is_inline(size_bytes);
        let inline = is_inline.then(|| Chunk::new(std::mem::take(&mut self.buffer).into()));
        self.flush().await?;
        let commit = Commit { upload: self.version.clone(), size_bytes, inline, condition };
        let result = self.files.call(Call::Commit(commit)).await;
        match result {
            Ok(_) => self.on_committed(),
            Err(_) => self.abort().await,
        }
        result
    }

    /// Stores the last chunk, and returns the ID under which all of them are.
    pub(crate) async fn flush(&mut self) -> Result<ContentId, FileError> {
        if !self.buffer.is_empty() {
            self.send_buffer();
        }
        self.wait_for_writes(0).await.and(Ok(self.version.id))
    }

    pub(crate) fn on_committed(&mut self) {
        self.renewals.take().iter().for_each(JoinHandle::abort);
    }

    /// Discards what was written. Unlike a drop, it waits briefly until the cluster knows.
    pub async fn abort(&mut self) {
        if let Some(abort) = self.start_abort() {
            drop(timeout(ABORT_TIMEOUT, abort).await);
        }
    }

    /// If the call fails, the upload expires.
    fn start_abort(&mut self) -> Option<JoinHandle<()>> {
        self.renewals.take()?.abort();
        self.writes.abort_all();
        let (files, call) = (self.files.clone(), Call::Abort(self.version.clone()));
        Some(self.runtime.spawn(async move { drop(files.command(call).await) }))
    }

    fn send_buffer(&mut self) {
        let bytes = std::mem::take(&mut self.buffer).into();
        self.send(bytes);
    }

    fn send(&mut self, bytes: Bytes) {
        let (files, index) = (self.files.clone(), self.sent_bytes / self.layout.chunk_bytes);
        self.sent_bytes += bytes.len() as u64;
        let call = Call::Write { upload: self.version.clone(), index, chunk: Chunk::new(bytes) };
        self.writes.spawn(async move { files.command(call).await });
    }

    async fn wait_for_writes(&mut self, allowed_count: usize) -> Result<(), FileError> {
        while self.writes.len() > allowed_count
            && let Some(ended) = self.writes.join_next().await
        {
            if let Err(error) = ended.unwrap_or(Err(FileError::UploadClosed)) {
                self.abort().await;
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.start_abort();
    }
}

async fn keep_open(files: Files, version: Version) {
    loop {
        sleep(RENEW_INTERVAL).await;
        if files.command(Call::Renew(version.clone())).await == Err(FileError::UploadClosed) {
            return;
        }
    }
}

const ABORT_TIMEOUT: Duration = Duration::from_secs(3);

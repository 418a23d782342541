//! [`ChunkBuffer`]: collects the body of an upload into chunks, and keeps only its newest bytes in memory.
//!
//! A slow client needs many seconds for a chunk. What it has sent moves to an unlinked file after a second,
//! or at once if memory is short. So an upload never waits for memory while it fills a chunk, and never
//! holds memory for a client that has paused. Only a complete chunk waits for a reservation, which it keeps
//! until it is stored. Nothing here is durable: an upload does not survive its node.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::MemoryBudget;
use synod_base::checksum::crc32c_append;
use synod_base::memory::{Intake, Reservation, SMALL_BYTES};
use synod_files::{FileError, Layout};
use synod_net::blocking::run_for_client;
use synod_net::descriptors::check_client_socket;
use tokio::time::{Instant, timeout};

/// The part of an upload that is not yet a chunk. An error or a dropped future leaves it unusable.
pub struct ChunkBuffer {
    options: BufferOptions,
    spilled: Option<Spilled>,
    /// The bytes after those in `spilled`.
    newest: Vec<u8>,
    /// Counts the capacity of `newest`.
    intake: Intake,
    /// Whether the last chunk was filled in memory, so that the next one is allocated whole.
    is_fast: bool,
    spill_at: Instant,
}

/// What a [`ChunkBuffer`] needs from its port.
pub struct BufferOptions {
    /// Where the unlinked file is created.
    pub directory: Arc<Path>,
    pub is_http2: bool,
    /// How long a complete chunk may wait for memory.
    pub memory_timeout: Duration,
}

/// Why a [`ChunkBuffer`] cannot go on. Nothing was committed.
pub enum BufferError {
    OutOfMemory,
    Disk(FileError),
}

/// The start of a chunk.
struct Spilled {
    file: File,
    size_bytes: usize,
    checksum: u32,
}

impl ChunkBuffer {
    /// Refuses a large HTTP/2 upload while the share is overdrawn, because its chunks would have to wait.
    pub fn new(
        memory: &MemoryBudget,
        declared_bytes: Option<u64>,
        options: BufferOptions,
    ) -> Result<Self, BufferError> {
        if options.is_http2 {
            let bytes = || declared_bytes.map_or(usize::MAX, |bytes| bytes as usize);
            memory.admit(bytes).map_err(|_| BufferError::OutOfMemory)?;
        }
        let (newest, intake, spill_at) = (Vec::new(), memory.intake(), Instant::now() + MAX_AGE);
        Ok(ChunkBuffer { options, spilled: None, newest, intake, is_fast: false, spill_at })
    }

    /// Moves bytes out of `data`. Returns a chunk when one is complete, and `None` once `data` is empty.
    pub async fn fill(&mut self, data: &mut &[u8]) -> Result<Option<Bytes>, BufferError> {
        let (head, rest) = data.split_at(data.len().min(CHUNK_BYTES - self.size_bytes()));
        *data = rest;
        let is_counted = self.append(head);
        if self.size_bytes() == CHUNK_BYTES {
            let (chunk, reserved) = self.take().await?;
            return Ok(Some(reserved.attach(chunk)));
        } else if !is_counted {
            self.spill().await?;
        }
        Ok(None)
    }

    /// When to call [`on_deadline`](Self::on_deadline), if the upload is then waiting for its client.
    pub fn deadline(&self) -> Instant {
        self.spill_at
    }

    /// Gives up the memory, unless the bytes are too few to be worth a file.
    pub async fn on_deadline(&mut self) -> Result<(), BufferError> {
        (self.is_fast, self.spill_at) = (false, Instant::now() + MAX_AGE);
        if self.newest.len() > SMALL_BYTES {
            return self.spill().await;
        }
        self.newest.shrink_to_fit();
        self.intake.shrink_to(self.newest.capacity());
        Ok(())
    }

    /// Empties the buffer, once there is memory for its bytes.
    pub async fn take(&mut self) -> Result<(Bytes, Reservation), BufferError> {
        let reserved = self.reserve(self.size_bytes()).await?;
        let (newest, spilled) = (std::mem::take(&mut self.newest), self.spilled.take());
        self.is_fast = spilled.is_none();
        let bytes = match spilled {
            Some(spilled) => on_disk(move || spilled.followed_by(&newest)).await?,
            None => newest,
        };
        self.intake.shrink_to(0);
        self.spill_at = Instant::now() + MAX_AGE;
        Ok((bytes.into(), reserved))
    }

    fn size_bytes(&self) -> usize {
        self.spilled.as_ref().map_or(0, |spilled| spilled.size_bytes) + self.newest.len()
    }

    /// Returns false if the budget had no room for the bytes.
    fn append(&mut self, bytes: &[u8]) -> bool {
        let (length, mut is_counted) = (self.newest.len() + bytes.len(), true);
        if length > self.newest.capacity() {
            let capacity = if self.is_fast { CHUNK_BYTES } else { length.next_power_of_two() };
            is_counted = self.intake.try_grow(capacity).is_ok();
            let capacity = if is_counted { capacity } else { length };
            self.newest.reserve_exact(capacity - self.newest.len());
        }
        self.newest.extend_from_slice(bytes);
        is_counted
    }

    async fn spill(&mut self) -> Result<(), BufferError> {
        let (newest, spilled) = (std::mem::take(&mut self.newest), self.spilled.take());
        let directory = self.options.directory.clone();
        let write = move || spilled.map_or_else(|| Spilled::new(&directory), Ok)?.append(&newest);
        self.spilled = Some(on_disk(write).await?);
        self.is_fast = false;
        self.intake.shrink_to(0);
        Ok(())
    }

    async fn reserve(&self, bytes: usize) -> Result<Reservation, BufferError> {
        let memory = self.intake.budget();
        // A stream that waits unread blocks the others of its connection, so that is the last resort.
        let mut reserved = if self.options.is_http2 && !memory.is_overdrawn() {
            memory.charge(bytes)
        } else {
            timeout(self.options.memory_timeout, memory.reserve(bytes)).await.map_err(|_| {
                memory.note_refusal();
                BufferError::OutOfMemory
            })?
        };
        reserved.set_waits_for_client(false);
        Ok(reserved)
    }
}

impl Spilled {
    fn new(directory: &Path) -> io::Result<Self> {
        let file = tempfile::tempfile_in(directory)?;
        check_client_socket(&file)?;
        Ok(Spilled { file, size_bytes: 0, checksum: 0 })
    }

    fn append(mut self, bytes: &[u8]) -> io::Result<Self> {
        self.file.write_all_at(bytes, self.size_bytes as u64)?;
        self.size_bytes += bytes.len();
        self.checksum = crc32c_append(self.checksum, bytes);
        Ok(self)
    }

    fn followed_by(self, newest: &[u8]) -> io::Result<Vec<u8>> {
        let mut all = vec![0; self.size_bytes + newest.len()];
        let (start, end) = all.split_at_mut(self.size_bytes);
        self.file.read_exact_at(start, 0)?;
        if crc32c_append(0, start) != self.checksum {
            return Err(io::Error::other("it has changed on the disk"));
        }
        end.copy_from_slice(newest);
        Ok(all)
    }
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, BufferError> {
    let done = run_for_client(work).await.unwrap_or_else(|stopped| Err(io::Error::other(stopped)));
    done.map_err(|error| {
        BufferError::Disk(match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => FileError::NoSpace,
            _ => FileError::Unavailable(format!("cannot buffer the upload in a file: {error}")),
        })
    })
}

const CHUNK_BYTES: usize = Layout::DEFAULT.chunk_bytes as usize;
/// A client that needs longer for a chunk is slow.
const MAX_AGE: Duration = Duration::from_secs(1);

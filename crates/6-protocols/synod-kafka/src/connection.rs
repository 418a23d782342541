//! One connection: reads requests ahead, and writes their responses in order.
//!
//! A produce request is passed to its partitions when it is read, so pipelined requests share a sync. Any
//! other request starts when all earlier ones are answered.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::pin;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use synod_base::MemoryBudget;
use synod_base::memory::Intake;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::host::Host;
use crate::session::{CloseReason, Response, Session};

/// With its shares of the connection's window and of the node's memory.
type Pending<'a> = (Response<'a>, (Option<SemaphorePermit<'a>>, Intake));

impl Broker {
    /// Serves a Kafka client until it disconnects or must be disconnected.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send,
        host: &dyn Host,
    ) -> Result<(), CloseReason> {
        let (mut input, mut output) = tokio::io::split(stream);
        let (session, window) = (Session::of_connection(self, host), Semaphore::new(WINDOW_BYTES));
        let (sender, pending) = mpsc::unbounded_channel();
        let memory = &self.router.memory().new_account();
        let input = Input { stream: &mut input, buffer: BytesMut::new(), memory };
        let mut writing = pin!(write_responses(&mut output, pending, memory));
        let result = tokio::select! {
            biased;
            result = read_requests(input, &session, &window, sender) => result,
            result = &mut writing => return result,
            () = memory.evicted() => return Err(CloseReason::Timeout),
        };
        _ = session.closing.set(());
        session.release_names();
        drop(timeout(CLOSE_TIMEOUT, writing).await);
        result
    }
}

struct Input<'a> {
    stream: &'a mut (dyn AsyncRead + Send + Unpin),
    buffer: BytesMut,
    memory: &'a MemoryBudget,
}

async fn read_requests<'a>(
    mut input: Input<'_>,
    session: &'a Session<'a>,
    window: &'a Semaphore,
    pending: mpsc::UnboundedSender<Pending<'a>>,
) -> Result<(), CloseReason> {
    let idle_ms = session.broker.settings().number("connections.max.idle.ms");
    let idle_timeout = Duration::from_millis(idle_ms as u64);
    loop {
        let is_admitted = session.host.is_admitted();
        let length = loop {
            match input.take(4, if is_admitted { idle_timeout } else { TRANSFER_TIMEOUT }).await {
                // A join can wait for longer.
                Err(CloseReason::Timeout) if window.available_permits() < WINDOW_BYTES => {}
                length => break length?.get_u32() as usize,
            }
        };
        if !is_admitted && length > SMALL_BYTES {
            return Err(CloseReason::NotAuthenticated);
        }
        session.wait_while_muted().await;
        let own = window.acquire_many(length.clamp(MIN_COST_BYTES, WINDOW_BYTES) as u32).await.ok();
        let mut intake = input.memory.intake();
        let response = if length > MAX_REQUEST_BYTES {
            input.refuse(session, length).await?
        } else {
            session.start(input.request(length, &mut intake).await?).await?
        };
        drop(pending.send((response, (own, intake))));
    }
}

impl Input<'_> {
    /// Reads a request in steps, and counts each one when it has arrived.
    async fn request(&mut self, length: usize, intake: &mut Intake) -> Result<Bytes, CloseReason> {
        while self.buffer.len() + STEP_BYTES < length {
            let arrived = self.buffer.len();
            if self.buffer.capacity() < arrived + STEP_BYTES {
                let capacity = (GROWTH_FACTOR * arrived).min(length + SMALL_BYTES);
                self.buffer.reserve((capacity - arrived).max(STEP_BYTES));
            }
            let filled = timeout(TRANSFER_TIMEOUT, self.fill(arrived + 1)).await;
            filled.map_err(|_| CloseReason::Timeout)??;
            // Earlier requests free their memory without this task, so it may wait.
            intake.grow(self.buffer.len(), length).await;
        }
        let request = self.take(length, TRANSFER_TIMEOUT).await?;
        intake.grow(length, length).await;
        intake.set_waits_for_client(false);
        Ok(request)
    }

    async fn take(&mut self, length: usize, time_limit: Duration) -> Result<Bytes, CloseReason> {
        if self.buffer.len() < length {
            timeout(time_limit, self.fill(length)).await.map_err(|_| CloseReason::Timeout)??;
        }
        let bytes = self.buffer.split_to(length).freeze();
        if length > LARGE_BYTES {
            // Otherwise the connection would keep the large allocation.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(bytes)
    }

    async fn fill(&mut self, length: usize) -> Result<(), CloseReason> {
        let ahead = (4 * length).clamp(MIN_READ_BYTES, SMALL_BYTES);
        self.buffer.reserve(length - self.buffer.len() + ahead);
        while self.buffer.len() < length {
            match self.stream.read_buf(&mut (&mut self.buffer).limit(STEP_BYTES)).await? {
                0 => return Err(CloseReason::Disconnected),
                count => self.memory.note_traffic(count),
            }
        }
        Ok(())
    }

    /// Skips a produce request that is too large to keep. Any other is probably not Kafka's protocol.
    async fn refuse(
        &mut self,
        session: &Session<'_>,
        length: usize,
    ) -> Result<Response<'static>, CloseReason> {
        let too_large = CloseReason::TooLarge(length);
        let api_key = self.take(2, CLOSE_TIMEOUT).await.ok();
        let api_key = api_key.filter(|key| key[..] == [0, 0]).ok_or(too_large)?;
        let start = self.take(SMALL_BYTES, CLOSE_TIMEOUT).await.or(Err(too_large))?;
        let mut left = length - api_key.len() - start.len();
        let response = session.refuse_produce([api_key, start].concat().into()).ok_or(too_large)?;
        while left > 0 {
            left -= self.take(left.min(SMALL_BYTES), TRANSFER_TIMEOUT).await?.len();
        }
        Ok(Box::pin(async { Ok(response) }))
    }
}

async fn write_responses(
    stream: &mut (dyn AsyncWrite + Send + Unpin),
    mut pending: mpsc::UnboundedReceiver<Pending<'_>>,
    memory: &MemoryBudget,
) -> Result<(), CloseReason> {
    let mut chunks = VecDeque::new();
    while let Some((mut response, permits)) = pending.recv().await {
        // Responses that are ready together share one write.
        let result = match (&mut response).now_or_never() {
            Some(result) => result,
            None => {
                flush(stream, &mut chunks, memory).await?;
                response.await
            }
        };
        drop(permits);
        let response = match result {
            Ok(response) => response,
            Err(reason) => return flush(stream, &mut chunks, memory).await.and(Err(reason)),
        };
        let length: usize = response.iter().map(Bytes::len).sum();
        if !response.is_empty() {
            chunks.push_back(Bytes::copy_from_slice(&(length as u32).to_be_bytes()));
            chunks.extend(response.into_iter().filter(|chunk| !chunk.is_empty()));
        }
        if pending.is_empty() || length > SMALL_BYTES || chunks.len() >= MAX_CHUNKS_PER_WRITE {
            flush(stream, &mut chunks, memory).await?;
        }
    }
    Ok(())
}

async fn flush(
    stream: &mut (dyn AsyncWrite + Send + Unpin),
    chunks: &mut VecDeque<Bytes>,
    memory: &MemoryBudget,
) -> Result<(), CloseReason> {
    let _reserved = memory.charge(chunks.iter().map(Bytes::len).sum());
    let write = async {
        while !chunks.is_empty() {
            let slices =
                Vec::from_iter(chunks.iter().take(MAX_CHUNKS_PER_WRITE).map(|c| IoSlice::new(c)));
            let mut written = stream.write_vectored(&slices).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            memory.note_traffic(written);
            while let Some(first) = chunks.front_mut().filter(|_| written > 0) {
                written -= first.split_to(written.min(first.len())).len();
                if first.is_empty() {
                    chunks.pop_front();
                }
            }
        }
        stream.flush().await
    };
    // Java's consumer reads its socket only when the application polls.
    Ok(timeout(WRITE_TIMEOUT, write).await.map_err(|_| CloseReason::Timeout)??)
}

/// As in Kafka.
const MAX_REQUEST_BYTES: usize = 100 * 1024 * 1024;
/// An idle connection keeps the buffer of a request up to this size.
const LARGE_BYTES: usize = 256 * 1024;
const SMALL_BYTES: usize = 64 * 1024;
/// The most that one read takes. It is counted afterwards.
const STEP_BYTES: usize = 128 * 1024;
/// The buffer of a large request grows to this many times what has arrived.
const GROWTH_FACTOR: usize = 4;
/// The unanswered requests of one connection, each of which counts for at least `MIN_COST_BYTES`.
const WINDOW_BYTES: usize = 8 * 1024 * 1024;
const MIN_COST_BYTES: usize = 32 * 1024;
const MIN_READ_BYTES: usize = 4096;
const MAX_CHUNKS_PER_WRITE: usize = 256;

const WRITE_TIMEOUT: Duration = Duration::from_mins(10);
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

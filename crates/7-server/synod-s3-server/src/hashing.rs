//! Runs a [`Verifier`] beside the transfer. Only a small body is hashed on the connection's thread.

use bytes::Bytes;
use synod_base::MemoryBudget;
use synod_base::memory::{Intake, Reservation, SMALL_BYTES};
use synod_net::blocking::run_for_client;
use synod_s3::{Digests, Piece, Result, Verifier};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::responses::unavailable;

pub(crate) struct Hashing {
    batch: Vec<Piece>,
    batch_bytes: usize,
    /// Counts `batch`.
    intake: Intake,
    /// Until the worker takes it.
    verifier: Option<Box<Verifier>>,
    worker: Option<Worker>,
}

struct Worker {
    batches: mpsc::Sender<Batch>,
    task: JoinHandle<Result<Digests>>,
}

struct Batch {
    pieces: Vec<Piece>,
    /// Without it, the sender waits until `_hashed` is dropped.
    _reserved: Option<Reservation>,
    _hashed: oneshot::Sender<()>,
}

impl Hashing {
    pub fn new(verifier: Verifier, memory: &MemoryBudget) -> Self {
        let (intake, verifier) = (memory.intake(), Some(verifier.into()));
        Hashing { batch: Vec::new(), batch_bytes: 0, intake, verifier, worker: None }
    }

    /// Waits while the worker is behind. An error may be that of an earlier piece, and ends the hashing.
    pub async fn push(&mut self, mut piece: Piece) -> Result<()> {
        if let Piece::Data(data) = &mut piece {
            self.batch_bytes += data.len();
            if data.len() < COPIED_BYTES {
                *data = Bytes::copy_from_slice(data);
            }
        }
        self.batch.push(piece);
        let is_full = self.batch_bytes >= BATCH_BYTES || self.batch.len() >= BATCH_PIECES;
        if is_full || self.intake.try_grow(self.batch_bytes).is_err() {
            self.send_batch().await?;
        }
        Ok(())
    }

    /// Passes on an incomplete batch, unless it is small.
    pub async fn flush(&mut self) -> Result<()> {
        if self.batch_bytes > SMALL_BYTES { self.send_batch().await } else { Ok(()) }
    }

    pub async fn finish(mut self) -> Result<Digests> {
        if let Some(mut verifier) = self.verifier.take_if(|_| self.batch_bytes <= INLINE_BYTES) {
            self.batch.iter().try_for_each(|piece| verifier.update(piece))?;
            return verifier.finish();
        }
        self.send_batch().await?;
        self.join().await
    }

    async fn send_batch(&mut self) -> Result<()> {
        if let Some(verifier) = self.verifier.take() {
            let (batches, queue) = mpsc::channel(QUEUED_BATCHES);
            self.worker = Some(Worker { batches, task: tokio::spawn(work(verifier, queue)) });
        }
        let reserved = self.intake.budget().try_reserve(std::mem::take(&mut self.batch_bytes));
        let mut reserved = reserved.ok();
        reserved.iter_mut().for_each(|reserved| reserved.set_waits_for_client(false));
        let (is_reserved, (hashed, is_hashed)) = (reserved.is_some(), oneshot::channel());
        let pieces = std::mem::take(&mut self.batch);
        let worker = self.worker.as_ref().expect("hashing ends with its first error");
        let batch = Batch { pieces, _reserved: reserved, _hashed: hashed };
        if worker.batches.send(batch).await.is_err() {
            self.join().await?;
        } else if !is_reserved {
            let _dropped = is_hashed.await;
        }
        self.intake.shrink_to(0);
        Ok(())
    }

    async fn join(&mut self) -> Result<Digests> {
        let Worker { batches, task } = self.worker.take().expect("a batch was sent");
        drop(batches);
        task.await.map_err(unavailable)?
    }
}

/// Occupies a thread only while there are batches, so that a slow client holds none.
async fn work(mut verifier: Box<Verifier>, mut queue: mpsc::Receiver<Batch>) -> Result<Digests> {
    while let Some(first) = queue.recv().await {
        let turn = run_for_client(move || {
            let queued = std::iter::from_fn(|| queue.try_recv().ok()).take(TURN_BATCHES);
            let verified = std::iter::once(first).chain(queued).try_for_each(|batch| {
                batch.pieces.iter().try_for_each(|piece| verifier.update(piece))
            });
            verified.map(|()| (verifier, queue))
        });
        (verifier, queue) = turn.await.map_err(unavailable)??;
    }
    verifier.finish()
}

const INLINE_BYTES: usize = 32 * 1024;
/// A smaller piece would keep a much larger buffer of its connection alive.
const COPIED_BYTES: usize = 8 * 1024;
const BATCH_BYTES: usize = 256 * 1024;
const BATCH_PIECES: usize = 128;
const QUEUED_BATCHES: usize = 6;
/// Then other requests get the thread.
const TURN_BATCHES: usize = 32;

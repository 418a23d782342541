//! Unique IDs: each client reserves a block of numbers by compare-and-swap and allocates from it locally.
//!
//! The key holds the highest reserved number. A reservation with an unknown outcome is abandoned, so IDs
//! may be skipped but never repeat. They increase per client, not across clients.
//!
//! A backup lacks the reservations that followed it. So in a restored cluster, sequences continue above the
//! revision, which the restore has raised past all that the old cluster can have issued.

use bytes::Bytes;
use synod_request::Happened;
use tokio::sync::Mutex;

use crate::cas::{self, NumberError, Outcome};
use crate::kv::Kv;

/// Allocates IDs, starting at 1.
#[derive(Debug)]
pub struct IdAllocator<K: Kv> {
    kv: K,
    key: Bytes,
    block_size: i64,
    block: Mutex<Block>,
}

/// The reserved IDs that are still unused: `next..=last`.
#[derive(Debug)]
struct Block {
    next: i64,
    last: i64,
}

impl<K: Kv> IdAllocator<K> {
    /// Allocates from the sequence at `key`, reserving `block_size` IDs (at least 1) at a time.
    pub fn new(kv: &K, key: impl Into<Bytes>, block_size: u32) -> Self {
        let block = Mutex::new(Block { next: 1, last: 0 });
        let block_size = i64::from(block_size.max(1));
        IdAllocator { kv: kv.clone(), key: key.into(), block_size, block }
    }

    /// Returns an ID that is unique among all clients.
    pub async fn next(&self) -> Result<i64, NumberError> {
        let mut block = self.block.lock().await;
        if block.next > block.last {
            *block = self.take_block().await?;
        }
        let id = block.next;
        block.next += 1;
        Ok(id)
    }

    async fn take_block(&self) -> Result<Block, NumberError> {
        let (header, found) = self.kv.get(self.key.clone()).await?;
        let mut seen = cas::decode(&self.key, found.as_ref())?;
        let floor = Some(header.revision.0).filter(|revision| *revision >= RESTORED_REVISION);
        for _ in 0..cas::MAX_ATTEMPTS {
            let overflow = || NumberError::Overflow { key: cas::name(&self.key) };
            let reserved = floor.map_or(seen.number, |floor| floor.max(seen.number));
            let last = reserved.checked_add(self.block_size).ok_or_else(overflow)?;
            match cas::compare_and_set(&self.kv, &self.key, seen, last).await {
                Ok(Outcome::Done) => return Ok(Block { next: reserved + 1, last }),
                Ok(Outcome::Conflict(present)) => seen = present,
                // If the write was applied, that block stays unused and we reserve the next one.
                Err(NumberError::Client(error)) if error.happened() == Happened::Unknown => {
                    seen = cas::read(&self.kv, &self.key).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Err(NumberError::Contended { key: cas::name(&self.key) })
    }
}

/// Only a restore from a backup raises the revision this far.
const RESTORED_REVISION: i64 = 1 << 40;

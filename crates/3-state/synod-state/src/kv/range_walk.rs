//! Incremental range reads, so that a large range does not block other requests.
//!
//! The keys are first visited in the index, a few at a time. The values are then read inline if the result
//! is small, on another thread from an engine snapshot, or in parts as the client consumes them. All reads
//! use one revision, whose history the owner retains meanwhile ([`Kv::keep_history`]).

use std::fmt;
use std::sync::Arc;

use synod_base::Revision;
use synod_storage::engine::{EngineError, EngineRead, Space};

use super::machine::Kv;
use super::record;
use super::selection::{Selected, Selection, is_plain};
use super::{
    Hold, KeyRange, LargeRange, RangeRequest, RangeRest, RangeResult, Refusal, validate_range,
};

/// The limits on one step of a range read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PieceSize {
    /// Keys that are gone through in the index.
    pub visited_keys: usize,
    /// Keys that are read.
    pub keys: u64,
    /// The encoded response size. A single key may exceed it.
    pub bytes: u64,
}

impl Default for PieceSize {
    fn default() -> Self {
        // Each limit amounts to less than a millisecond of work.
        PieceSize { visited_keys: 4096, keys: 512, bytes: 256 * 1024 }
    }
}

/// The state of an incremental index scan.
#[derive(Debug)]
pub struct RangeWalk {
    request: RangeRequest,
    at: Revision,
    visited_keys: u64,
    /// What was not gone through yet.
    left: Option<KeyRange>,
    selection: Selection,
    /// The reader takes parts, and the answer can be read in the order of keys.
    in_parts: bool,
}

/// The answer to a range, once all its keys are known.
#[derive(Debug)]
pub enum RangeAnswer {
    /// A small result, read inline.
    Here(RangeResult),
    /// To be read on any thread.
    Elsewhere(RangeReading),
    /// To be read part by part.
    InParts(LargeRange),
}

/// Values to read, from a snapshot of the engine.
pub struct RangeReading {
    engine: Box<dyn EngineRead + Send>,
    request: RangeRequest,
    selection: Selection,
}

impl Kv {
    /// Begins a range at the revision that it is readable at now. `in_parts`: its reader takes parts.
    pub fn start_range(&self, request: RangeRequest, in_parts: bool) -> Result<RangeWalk, Refusal> {
        validate_range(&request)?;
        let at = self.readable(request.revision)?;
        let in_parts = in_parts && is_plain(&request);
        let left = Some(request.range.clone());
        let selection = Selection::default();
        Ok(RangeWalk { request, at, visited_keys: 0, left, selection, in_parts })
    }

    /// Visits more keys, and returns whether the scan is complete.
    pub fn step_range(&self, walk: &mut RangeWalk, piece: PieceSize) -> bool {
        let Some(left) = walk.left.take() else { return true };
        for (visited, (key, history)) in self.index.range(&left, walk.at).enumerate() {
            if visited == piece.visited_keys {
                let range_end = left.range_end.clone();
                walk.left = Some(KeyRange { key: key.to_bytes(), range_end });
                return false;
            }
            walk.visited_keys += 1;
            // Of what is read part by part the sizes are enough.
            let is_measured = walk.in_parts && walk.is_large(piece);
            if is_measured {
                walk.selection.puts = Vec::new();
            }
            walk.selection.visit(&walk.request, (key, history), walk.at, is_measured);
        }
        true
    }
    /// Answers a range that came to its end; `hold` is called if the reader needs one.
    pub fn finish_range(
        &self,
        walk: RangeWalk,
        piece: PieceSize,
        hold: impl FnOnce(Revision) -> Arc<Hold>,
    ) -> Result<RangeAnswer, EngineError> {
        let is_large = walk.is_large(piece);
        let RangeWalk { request, at, selection, in_parts, .. } = walk;
        if !is_large {
            self.prefetch(&selection.puts);
            return selection.load(&request, self.cached_loader()).map(RangeAnswer::Here);
        }
        if !in_parts {
            return self.snapshot_read(request, selection).map(RangeAnswer::Elsewhere);
        }
        let (count, more) = (selection.found as i64, selection.has_more(&request));
        let listed_bytes = selection.listed_bytes;
        let RangeRequest { range, keys_only, .. } = request;
        let rest = RangeRest { range, keys: selection.keys, keys_only, hold: hold(at) };
        Ok(RangeAnswer::InParts(LargeRange { count, more, listed_bytes, rest }))
    }

    /// The next part of a large answer, and what is behind it. The caller knows that the history is still
    /// there.
    pub fn next_part(
        &self,
        rest: RangeRest,
        piece: PieceSize,
    ) -> Result<(RangeReading, Option<RangeRest>), EngineError> {
        let keys_only = rest.keys_only;
        let request = RangeRequest { keys_only, ..RangeRequest::default() };
        let mut selection = Selection::default();
        let mut behind = None;
        for (visited, (key, history)) in
            self.index.range(&rest.range, rest.hold.revision).enumerate()
        {
            let is_full = selection.keys >= piece.keys || selection.listed_bytes >= piece.bytes;
            if selection.keys == rest.keys {
                break;
            }
            if is_full || visited == piece.visited_keys {
                let range =
                    KeyRange { key: key.to_bytes(), range_end: rest.range.range_end.clone() };
                behind =
                    Some(RangeRest { range, keys: rest.keys - selection.keys, ..rest.clone() });
                break;
            }
            selection.visit(&request, (key, history), rest.hold.revision, false);
        }
        Ok((self.snapshot_read(request, selection)?, behind))
    }

    fn snapshot_read(
        &self,
        request: RangeRequest,
        mut selection: Selection,
    ) -> Result<RangeReading, EngineError> {
        // What was applied and is not in the engine yet is in memory.
        for put in &mut selection.puts {
            if let Selected::Stored(id) = put
                && id.revision > self.committed
            {
                *put = Selected::Known(Box::new(self.load(*id)?.kv));
            }
        }
        Ok(RangeReading { engine: self.engine.snapshot()?, request, selection })
    }
}

impl RangeWalk {
    /// The revision that it reads.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.at
    }

    /// Keys that it has gone through.
    #[must_use]
    pub fn visited_keys(&self) -> u64 {
        self.visited_keys
    }

    fn is_large(&self, piece: PieceSize) -> bool {
        self.selection.keys > piece.keys || self.selection.listed_bytes > piece.bytes
    }
}

impl RangeReading {
    /// Reads the values and builds the result.
    pub fn read(self) -> Result<RangeResult, EngineError> {
        let RangeReading { engine, request, selection } = self;
        selection.load(&request, |id| match engine.get(Space::History, &id.to_key())? {
            Some(record) => Ok(record::decode(id, record)?.kv),
            None => Err(id.is_missing()),
        })
    }
}

impl fmt::Debug for RangeReading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RangeReading").field("request", &self.request).finish_non_exhaustive()
    }
}

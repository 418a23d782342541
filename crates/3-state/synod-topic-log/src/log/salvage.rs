//! Gives up the unreadable batches of a segment, by rewriting it as compaction does.
//!
//! The intact batches keep their offsets, and consumers skip the gaps. Nothing here changes the log: each
//! step returns commands for the leader, so the caller can take the step of the replica that loses least.

use std::ops::Range;

use synod_base::Wire;
use synod_kafka_wire::batch::{Batch, BatchEncoder, HEADER_BYTES, Producer};
use synod_request::repair::{Loss, SalvageCursor, SalvageStep};
use synod_storage::engine::EngineError;

use super::Log;
use crate::command::{Command, Fetch};
use crate::index::{ABORTED, AbortedTxn, IndexEntry};
use crate::segment::{Segment, stored_header};

impl Log {
    /// The next step towards a log without the cursor's file. `None` if it has no such file.
    pub fn salvage(&self, at: SalvageCursor) -> Result<Option<SalvageStep>, EngineError> {
        let step = |commands: &[Command], loss, next| SalvageStep {
            commands: commands.iter().map(Wire::to_bytes).collect(),
            loss,
            next,
            parts: Vec::new(),
        };
        let Some(place) = self.segments.iter().position(|one| one.file == at.file) else {
            let is_unfinished = self.header.rewrite.is_some_and(|one| one.file == at.file);
            return Ok(is_unfinished.then(|| step(&[Command::StartRewrite], None, None)));
        };
        let (segment, start_offset) = (&self.segments[place], self.header.start_offset);
        if at.new_file == 0 {
            let offset = self.segments[..place].last().map_or(start_offset, |one| one.end_offset);
            let next = SalvageCursor { new_file: self.header.last_file + 1, offset, ..at };
            let commands = [Command::StartRewrite, Command::Roll(at.file)];
            return Ok(Some(step(&commands, None, Some(next))));
        }
        if at.offset >= segment.end_offset {
            let finish = Command::FinishRewrite { file: at.new_file, replaced: vec![at.file] };
            return Ok(Some(step(&[finish], None, None)));
        }
        let (batches, offset, loss) = match self.read_intact(segment, at.offset)? {
            Some((batches, end)) => (batches, end, None),
            None => {
                let end = self.end_of_gap(segment, at.offset)?;
                let loss = Some(Loss::Records { first: at.offset, last: end - 1 });
                if place == 0 && at.new_size_bytes == 0 {
                    // Unlike a rewrite, this works on a full disk.
                    let next =
                        (end < segment.end_offset).then_some(SalvageCursor { offset: end, ..at });
                    return Ok(Some(step(&[Command::DeleteBefore(end)], loss, next)));
                }
                (self.batches_for_gap(at.offset..end)?, end, loss)
            }
        };
        let (file, position) = (at.new_file, at.new_size_bytes);
        let next = SalvageCursor { offset, new_size_bytes: position + batches.len() as u64, ..at };
        let add = Command::AddRewritten { file, position, batches: batches.into() };
        Ok(Some(step(&[add], loss, Some(next))))
    }

    /// Batches from this offset on, and the offset after them. `None` if the first one is damaged.
    fn read_intact(
        &self,
        segment: &Segment,
        offset: i64,
    ) -> Result<Option<(Vec<u8>, i64)>, EngineError> {
        for max_bytes in [STEP_BYTES, STEP_BYTES / 32, 0] {
            let fetch = Fetch { offset, max_bytes, needs_one_batch: true, read_committed: false };
            let mut batches = Vec::new();
            match self.reader.read_segment(segment, offset..segment.end_offset, fetch, &mut batches)
            {
                Ok(end) => return Ok(Some((batches, end))),
                Err(EngineError::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// The offset after a damaged batch. Without its header, the next known batch is one in the index.
    fn end_of_gap(&self, segment: &Segment, offset: i64) -> Result<i64, EngineError> {
        let (reader, mut bytes) = (&self.reader, Vec::new());
        if let Ok(position) = reader.position_of(segment, offset)
            && reader.read(segment, position, HEADER_BYTES, &mut bytes).is_ok()
            && let Some(header) = stored_header(&bytes)
        {
            return Ok(header.end_offset());
        }
        let is_passed = |entry: &IndexEntry| entry.end_offset <= offset;
        let first =
            reader.index.partition_point(segment.file, 0..segment.index_length, is_passed)?;
        for number in first..segment.index_length {
            let IndexEntry { end_offset, .. } = reader.index.get(segment.file, number)?;
            if number - first == MAX_PROBES || self.read_intact(segment, end_offset)?.is_some() {
                return Ok(end_offset);
            }
        }
        Ok(segment.end_offset)
    }

    /// The abort markers in a gap, without which consumers would also drop their producers' later
    /// transactions, and an empty batch at its last offset.
    fn batches_for_gap(&self, gap: Range<i64>) -> Result<Vec<u8>, EngineError> {
        let (index, all) = (&self.reader.index, self.header.aborted_start..self.header.aborted_end);
        let first_at = |offset| {
            index.partition_point(ABORTED, all.clone(), |txn: &AbortedTxn| {
                txn.marker_offset < offset
            })
        };
        let at_offset =
            |offset: i64, batch: &[u8]| [&offset.to_be_bytes()[..], &batch[8..]].concat();
        let (mut batches, mut end) = (Vec::new(), gap.start);
        for number in first_at(gap.start)?..first_at(gap.end)? {
            let txn: AbortedTxn = index.get(ABORTED, number)?;
            let marker = BatchEncoder::marker(Producer { id: txn.producer_id, epoch: 0 }, false, 0);
            batches.extend(at_offset(txn.marker_offset, &marker));
            end = txn.marker_offset + 1;
        }
        if end < gap.end {
            let any = BatchEncoder::marker(Producer::NONE, false, 0);
            let empty = Batch::parse(&any).expect("it has just been encoded").placeholder();
            batches.extend(at_offset(gap.end - 1, &empty));
        }
        Ok(batches)
    }
}

const STEP_BYTES: u32 = 512 * 1024;
/// Index entries that one step tries. It also bounds the markers of a gap, which must fit in one command.
const MAX_PROBES: u64 = 64;

//! Calls and answers that do not fit into a frame between nodes travel in parts. The parts are only in this
//! leader's memory, so the caller starts again after a leader change.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{NodeId, ProposalId, Wire};
use synod_resp::limits::{MAX_COMMAND_BYTES, MAX_FRAMED_BYTES, TRANSFER_PART_BYTES};
use synod_resp::partition::{Answer, Batch};

use crate::error::{Result, ensure};
use crate::settings::Settings;

#[derive(Default)]
pub(super) struct Transfers {
    /// Each with its total length.
    uploads: BTreeMap<TransferId, Transfer<(Vec<u8>, usize)>>,
    downloads: BTreeMap<TransferId, Transfer<Bytes>>,
}

/// The caller's node and start, and a number.
type TransferId = (NodeId, u32, u64);

struct Transfer<T> {
    data: T,
    last_seen_ms: u64,
}

impl Transfers {
    pub fn upload(
        &mut self,
        now: u64,
        call: ProposalId,
        number: u64,
        (from, total): (usize, usize),
        part: &[u8],
        limit_bytes: usize,
    ) -> Answer {
        let id = (call.node, call.start_number, number);
        let reserved: usize = self.uploads.values().map(|own| own.data.1).sum();
        // The limit applies to the others, so that a call of any size gets its turn.
        if from == 0
            && reserved <= limit_bytes
            && total.saturating_add(reserved) <= MAX_UPLOAD_BYTES
        {
            let data = (Vec::with_capacity(total), total);
            self.uploads.insert(id, Transfer { data, last_seen_ms: now });
        }
        match self.uploads.get_mut(&id) {
            Some(own) if own.data.0.len() == from && from + part.len() <= own.data.1 => {
                own.data.0.extend_from_slice(part);
                own.last_seen_ms = now;
                Answer::Done
            }
            _ => Answer::TransferLost,
        }
    }

    /// The call that was uploaded, if it is complete.
    pub fn take_upload(&mut self, call: ProposalId, number: u64) -> Option<Bytes> {
        let (bytes, total) = self.uploads.remove(&(call.node, call.start_number, number))?.data;
        (bytes.len() == total).then(|| bytes.into())
    }

    /// Encodes an answer, or a reference to it.
    pub fn encode(&mut self, now: u64, call: ProposalId, answer: &Answer) -> Bytes {
        let data = answer.to_bytes();
        if data.len() <= MAX_FRAMED_BYTES {
            return data;
        } else if self.downloads.len() >= MAX_DOWNLOADS {
            self.downloads.pop_first();
        }
        let (number, total) = (call.counter, data.len() as u64);
        let transfer = Transfer { data, last_seen_ms: now };
        self.downloads.insert((call.node, call.start_number, number), transfer);
        Answer::Download { number, total }.to_bytes()
    }

    pub fn download(&mut self, now: u64, call: ProposalId, number: u64, from: usize) -> Answer {
        let id = (call.node, call.start_number, number);
        let found = self.downloads.remove(&id).filter(|own| from < own.data.len());
        let Some(Transfer { data, .. }) = found else { return Answer::TransferLost };
        let part = data.slice(from..data.len().min(from + TRANSFER_PART_BYTES));
        if from + part.len() < data.len() {
            self.downloads.insert(id, Transfer { data, last_seen_ms: now });
        }
        Answer::Part(part)
    }

    pub fn bytes(&self) -> usize {
        let uploads = self.uploads.values().map(|own| own.data.0.len());
        uploads.chain(self.downloads.values().map(|own| own.data.len())).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.uploads.is_empty() && self.downloads.is_empty()
    }

    pub fn expire(&mut self, now: u64) {
        self.uploads.retain(|_, own| now.abs_diff(own.last_seen_ms) <= TIMEOUT_MS);
        self.downloads.retain(|_, own| now.abs_diff(own.last_seen_ms) <= TIMEOUT_MS);
    }
}

/// A batch that may exceed a limit is one command or one transaction.
pub(super) fn check_size(settings: &Settings, batch: &Batch) -> Result<()> {
    let lengths = batch.commands.iter().flatten().map(Bytes::len);
    let (bulk, all) = (settings.bulk_bytes, settings.command_bytes);
    let too_long =
        format!("ERR an argument exceeds the limit of {bulk} bytes (proto-max-bulk-len)");
    ensure(lengths.clone().all(|length| length <= bulk), too_long)?;
    let limit = format!("the limit of {all} bytes (client-query-buffer-limit)");
    ensure(lengths.sum::<usize>() <= all, format!("ERR command or transaction exceeds {limit}"))
}

const MAX_UPLOAD_BYTES: usize = 2 * MAX_COMMAND_BYTES;
const MAX_DOWNLOADS: usize = 32;
const TIMEOUT_MS: u64 = 10_000;

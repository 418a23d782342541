//! [`BufferMemory`]: what a connection's buffers hold of the node's memory budget.
//!
//! Small buffers are not counted, and a command counts as it arrives. A connection waits only while it has no
//! output, and once per command, so waits cannot deadlock. Buffers that grow after that are counted
//! regardless, and close the connection far above the limit.

use std::io;
use std::task::{Context, Poll, ready};

use synod_base::MemoryBudget;
use synod_base::memory::{Intake, LARGE_BYTES, Reservation, Reserve};

pub(super) struct BufferMemory {
    input: Intake,
    output: Reservation,
    /// What the session keeps of an incomplete command and of an open transaction.
    pub parsed_bytes: usize,
    /// The input that the next argument needs.
    pub awaited_bytes: usize,
    /// The messages that wait for room in the output.
    pub queued_bytes: usize,
}

impl BufferMemory {
    pub fn new(account: &MemoryBudget) -> Self {
        let (input, output) = (account.intake(), account.charge(0));
        BufferMemory { input, output, parsed_bytes: 0, awaited_bytes: 0, queued_bytes: 0 }
    }

    pub fn account(&self) -> &MemoryBudget {
        self.input.budget()
    }

    pub fn holds_input(&self) -> bool {
        self.input.bytes() > 0
    }

    pub fn set_waits_for_client(&mut self, waits: bool) {
        self.input.set_waits_for_client(waits);
        self.output.set_waits_for_client(waits);
    }

    /// Makes the next large command wait behind those of other connections.
    pub fn on_commands_done(&mut self, input_bytes: usize) {
        if self.parsed_bytes + input_bytes <= MAX_WAITING_BYTES {
            self.input.shrink_to(0);
        }
    }

    /// Counts the input, and returns how much more may be read. `waiting` keeps the place in the queue.
    pub fn poll_input(
        &mut self,
        context: &mut Context<'_>,
        input_bytes: usize,
        waiting: &mut Option<Reserve>,
    ) -> Poll<io::Result<usize>> {
        let bytes = counted(self.parsed_bytes + input_bytes);
        let total_bytes = counted(self.parsed_bytes + input_bytes.max(self.awaited_bytes));
        self.input.shrink_to(if bytes > 0 { total_bytes } else { 0 });
        if bytes > 0 && self.input.may_wait() && self.output.bytes() == 0 {
            ready!(self.input.poll_grow(context, bytes, total_bytes, waiting));
        } else if bytes > 0 {
            check_growth(self.account(), self.input.bytes(), bytes)?;
            self.input.grow_regardless(bytes);
        }
        Poll::Ready(Ok(self.input.bytes().saturating_sub(bytes) + READ_AHEAD_BYTES))
    }

    /// Counts the output that the socket has not taken.
    pub fn count_output(&mut self, output_bytes: usize) -> io::Result<()> {
        let bytes = counted(output_bytes + self.queued_bytes);
        check_growth(self.account(), self.output.bytes(), bytes)?;
        self.output.resize(bytes);
        Ok(())
    }

    /// Whether there is memory for this much output. With `is_granted`, there always is.
    pub fn try_grow_output(&mut self, output_bytes: usize, is_granted: bool) -> bool {
        if is_granted {
            self.output.resize(output_bytes);
        }
        self.output.try_resize(output_bytes).is_ok()
    }
}

fn counted(bytes: usize) -> usize {
    if bytes > LARGE_BYTES { bytes } else { 0 }
}

fn check_growth(account: &MemoryBudget, from_bytes: usize, to_bytes: usize) -> io::Result<()> {
    if to_bytes > from_bytes && account.is_above_percent(CLOSE_ABOVE_PERCENT) {
        account.note_eviction();
        return Err(io::ErrorKind::OutOfMemory.into());
    }
    Ok(())
}

/// How far one read goes beyond what is counted.
const READ_AHEAD_BYTES: usize = 128 * 1024;
/// The uncounted input of a connection that waits.
const MAX_WAITING_BYTES: usize = LARGE_BYTES + READ_AHEAD_BYTES;
/// Of the connections' share. Closing loses replies, so it comes after the refusals of other protocols.
const CLOSE_ABOVE_PERCENT: u64 = 200;

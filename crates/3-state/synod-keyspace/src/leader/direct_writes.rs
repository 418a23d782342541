//! Runs a short batch outside a turn, as a turn would, and adds its changes to the next patch.
//!
//! It stops before a command that needs the disk, takes long or cannot run yet. That command is rolled back,
//! and runs in a turn, which also reports any error.

use bytes::Bytes;
use synod_base::ProposalId;
use synod_resp::partition::{Answer, Batch, Call, Executed, Mode, Request};

use super::direct_reads::MAX_COST;
use super::receipts::BatchId;
use super::{Leader, MAX_UNAWAITED_BYTES, TURN_BYTES, advance_time};

impl Leader {
    /// Returns the replies to the first commands of a new call, or has no effect. They are early answers if
    /// they have `uncommitted_term`. The disks must have room for a turn's patch.
    pub fn execute_directly(
        &mut self,
        id: ProposalId,
        call: &Call,
        wall_clock_ms: u64,
    ) -> Option<Executed> {
        let Request::Run(batch) = &call.request else { return None };
        (self.db.partition, self.db.partitions) = (call.partition, call.partitions);
        if !is_small(batch) || !self.takes_direct_writes() {
            return None;
        }
        self.db.header.time = advance_time(self.db.now(), wall_clock_ms);
        self.db.is_full = false;
        let mut executed = self.run_within_limits(id, batch)?;
        executed.uncommitted_term.take_if(|_| self.is_turn_awaited());
        Some(executed)
    }

    /// Whether a turn would do nothing but take the patch, apart from what [`Leader::is_due`] asks for.
    #[must_use]
    pub fn has_only_patch(&self) -> bool {
        let is_sweep_behind = self.sweep_due_ms < self.swept_at_ms;
        !self.is_turn_awaited() && !self.db.is_over_quota() && !is_sweep_behind
    }

    /// Takes the place of a turn after [`Leader::has_only_patch`]. It is short and reads no disk.
    pub fn take_patch(&mut self, fragment_bytes: usize) -> Vec<Bytes> {
        if self.has_changes() {
            self.sweep_due_ms = self.sweep_due_ms.min(self.db.now());
        }
        self.db.counters.peak_bytes = self.db.counters.peak_bytes.max(self.db.header.bytes);
        self.cost_limit = self.db.cost + TURN_BYTES;
        self.db.take_patch(fragment_bytes)
    }

    fn takes_direct_writes(&self) -> bool {
        self.inbox.is_empty()
            && !self.waiters.has_ready()
            && !self.db.site.is_named()
            && !self.db.is_over_quota()
            && self.db.eviction.backlog.is_none()
            && !self.is_over_budget()
            && self.db.patch_bytes() <= 2 * MAX_UNAWAITED_BYTES
    }

    fn run_within_limits(&mut self, id: ProposalId, batch: &Batch) -> Option<Executed> {
        let batch_limit = self.db.cost + self.db.patch_bytes() + MAX_COST;
        let settings = &mut self.db.settings;
        let limits = (
            std::mem::replace(&mut settings.access_bytes, MAX_COST),
            std::mem::replace(&mut settings.change_bytes, MAX_CHANGE_BYTES),
            std::mem::replace(&mut self.cost_limit, batch_limit),
        );
        self.db.is_cache_only = true;
        self.db.end_command();
        // Writing the receipt must not fail after the commands have run.
        let pinned = self.db.pin(&BatchId::of(id, batch.ticket).cell());
        let answer = pinned.and_then(|()| self.run_for_client(id, batch));
        self.db.is_cache_only = false;
        (self.db.settings.access_bytes, self.db.settings.change_bytes, self.cost_limit) = limits;
        self.db.end_command();
        if let Ok(Some(Answer::Executed(executed))) = answer { Some(executed) } else { None }
    }
}

/// Lua has work that no step count bounds, and state that a rollback does not undo.
fn is_small(batch: &Batch) -> bool {
    batch.mode == Mode::Each
        && !batch.has_script()
        && batch.commands.len() <= MAX_COMMANDS
        && batch.commands.iter().flatten().map(|word| word.len() + 1).sum::<usize>() <= MAX_BYTES
}

/// A longer batch gains little, because a task's cost is shared among its commands.
const MAX_COMMANDS: usize = 32;
const MAX_BYTES: usize = 32 * 1024;
const MAX_CHANGE_BYTES: usize = 128 * 1024;

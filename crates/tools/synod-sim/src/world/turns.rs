//! What a process does between two events: turns of its node, log writes and syncs, and everything that
//! comes out of them. The same steps, in the same order, as the real executor's (`synod-server`).

use synod_base::NodeId;
use synod_base::disk::Crash;
use synod_node::{DeferredRead, LogBatch, Reply, RequestToken, StopReason, WatchDelivery};
use synod_storage::engine::Engine;
use synod_storage::wal::LogRecord;

use super::{SimEvent, World, WorldOutput};
use crate::check::clocks;
use crate::etcd::server::{self, Answered};
use crate::history::Violation;
use crate::host::wall_clock;

/// A node that takes this many turns without time passing is livelocked.
const MAX_TURNS: u32 = 10_000;

/// Events between checks of a node's invariants. A check scans the whole log.
const CHECK_EVERY: u64 = 64;

/// Making the engine durable takes this long, and this many syncs.
const PERSIST_NANOS: u64 = 4_000_000;
const PERSIST_SYNCS: u64 = 5;

/// A disk counts as hung while its next sync ends later than this.
const HUNG_NANOS: u64 = 1_000_000_000;

/// How long reading the values of a part of a range takes, at most.
const READ_NANOS: u64 = 2_000_000;

/// How long until a full disk is tried again.
const RETRY_NANOS: u64 = 100_000_000;

impl World {
    pub(super) fn synced(&mut self, id: NodeId) {
        let generation = self.hosts.get(&id).map_or(0, |host| host.generation);
        if self.defer_if_paused(id, &mut Some(SimEvent::Synced { host: id, generation })) {
            return;
        }
        let mut frames = Vec::new();
        let hardware = self.hosts.get_mut(&id).and_then(|host| host.hardware.as_mut());
        let covered = hardware.map(|hardware| std::mem::take(&mut hardware.syncing_batches));
        if let Some(process) = self.hosts.get_mut(&id).and_then(|host| host.process.as_mut()) {
            if let Err(error) = process.wal.sync() {
                let reason = StopReason::Storage(error.to_string());
                return self.end(id, reason);
            }
            for batch in process.syncing.drain(..covered.unwrap_or(process.syncing.len())) {
                process.node.on_log_durable(batch.number);
                process.votes.on_synced(&batch.records);
                frames.extend(batch.send_after);
            }
            let is_due = process.refused.is_empty() && self.counts.events.is_multiple_of(4);
            let commits = if is_due { process.node.take_commit_records() } else { Vec::new() };
            if let Err(error) =
                process.wal.append(&commits).and_then(|()| process.wal.prepare_spare(16 * 1024))
                && !matches!(error, synod_storage::wal::WalError::NoSpace)
            {
                let reason = StopReason::Storage(error.to_string());
                return self.end(id, reason);
            }
        }
        self.record_trace(b"sync", id.0);
        self.start_limited_sync(id);
        self.send(id, frames);
        self.drive(id);
    }

    pub(super) fn persisted(&mut self, id: NodeId, ticket: u64) {
        if let Some(host) = self.hosts.get_mut(&id)
            && let Some(process) = &mut host.process
            && host.engine.persist().is_ok()
        {
            process.node.on_engine_persisted(ticket);
            self.wake_soon(id);
        }
    }

    pub(super) fn retry_log(&mut self, id: NodeId) {
        let Some(process) = self.hosts.get_mut(&id).and_then(|host| host.process.as_mut()) else {
            return;
        };
        let refused = std::mem::take(&mut process.refused);
        self.append(id, refused.into());
        self.drive(id);
    }

    /// Runs a node's turns until it is idle.
    pub(super) fn drive(&mut self, id: NodeId) {
        for _ in 0..MAX_TURNS {
            let now = self.now;
            let Some(host) = self.hosts.get_mut(&id) else { return };
            if host.paused_until > now {
                let until = host.paused_until;
                return self.wake_at(id, until);
            }
            let local = host.clock.at(now);
            let wall_time = host.read_wall_clock(now);
            let Some(process) = &mut host.process else { return };
            process.node.on_wall_clock(wall_time);
            process.node.on_disk_hung(host.hangs_until > now + HUNG_NANOS);
            let persisted_at =
                host.hangs_until.max(now) + PERSIST_NANOS + PERSIST_SYNCS * host.sync_nanos;
            let mut effects = process.turn(local);
            if let Some(status) = process.node.cluster_time(local) {
                process.cluster_time = Some((now, status.time));
                if self.violations.is_empty() {
                    self.violations.extend(clocks::check(id, status, wall_clock(id, now)));
                }
            }
            if host.hardware.is_none() && self.counts.events.is_multiple_of(CHECK_EVERY) {
                process.node.check();
            }
            let idle = effects.is_empty();
            let mut tasks = Vec::new();
            process.node.take_tasks(local, &mut tasks);
            let busy = !tasks.is_empty() || process.node.next_deadline() <= local;
            let generation = host.generation;
            self.start_tasks(id, generation, tasks);
            self.report_applied(id);
            self.store_and_check_format(id, effects.store_format);
            self.send(id, std::mem::take(&mut effects.send));
            for (token, reply) in effects.replies {
                self.answer(id, token, reply);
            }
            for read in effects.deferred_reads {
                let at = now + self.rng.u64(..=READ_NANOS);
                let read = Box::new(read);
                self.schedule(at, SimEvent::Read { host: id, generation, read });
            }
            for delivery in effects.watch {
                self.deliver_watch(id, delivery);
            }
            if let Some(ticket) = effects.persist_engine {
                let done = SimEvent::Persisted { host: id, generation, ticket };
                self.schedule(persisted_at, done);
            }
            self.append(id, effects.log);
            if let Some(reason) = effects.stopped {
                return self.end(id, reason);
            }
            let process = self.hosts.get(&id).and_then(|host| host.process.as_ref());
            if !busy && (idle || process.is_some_and(|own| own.node.is_idle(local))) {
                return self.schedule_wake(id);
            }
        }
        let what = format!("{id} turned {MAX_TURNS} times without time passing");
        self.violations.push(Violation { promise: "progress", what });
    }

    /// Runs a deferred read, as a reader thread would.
    pub(super) fn read(&mut self, id: NodeId, generation: u32, read: Box<DeferredRead>) {
        let until = self.hosts.get(&id).map_or(0, |host| host.paused_until);
        if until > self.now {
            return self.schedule(until, SimEvent::Read { host: id, generation, read });
        }
        let token = read.token;
        match read.read() {
            Ok(reply) => self.answer(id, token, reply),
            Err(error) => return self.end(id, StopReason::Storage(error.to_string())),
        }
        self.drive(id);
    }

    fn answer(&mut self, id: NodeId, token: RequestToken, reply: Reply) {
        self.record_trace(b"reply", token.0 ^ u64::from(reply.is_ok()) << 63);
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let local = host.clock.at(now);
        let Some(process) = &mut host.process else { return };
        if process.own_requests.remove(&token) {
            return self.outputs.push(WorldOutput::Reply(id, token, Box::new(reply)));
        }
        match process.front.answer(token, reply) {
            Some(Answered::Call(answer)) => {
                self.outputs.push(WorldOutput::Answer(id, token, answer))
            }
            Some(Answered::Part(next)) => process.node.on_request(local, token, next),
            None => {
                let what = format!("{id} answers {token:?}, which does not wait (any more)");
                self.violations.push(Violation { promise: "one-answer", what });
            }
        }
    }

    fn deliver_watch(&mut self, host: NodeId, delivery: WatchDelivery) {
        let (stream, bytes) = (delivery.stream, delivery.bytes);
        let message = server::watch_response(delivery);
        self.outputs.push(WorldOutput::Watch { host, stream, message, bytes });
    }

    fn append(&mut self, id: NodeId, batches: Vec<LogBatch>) {
        let now = self.now;
        for batch in batches {
            let Some(host) = self.hosts.get_mut(&id) else { return };
            let Some(process) = &mut host.process else { return };
            let generation = host.generation;
            let votes = batch.records.iter().any(|r| matches!(r, LogRecord::HardState { .. }));
            if votes && host.vote_crashes > 0 {
                host.vote_crashes -= 1;
                self.outputs.push(WorldOutput::LostPower(id));
                return self.crash(id, Crash::LoseUnsynced);
            }
            match process.append(batch) {
                Ok(true) if host.hardware.is_some() => self.start_limited_sync(id),
                Ok(true) => {
                    process.node.on_disk_full(false);
                    let nanos = self.rng.u64(host.sync_nanos / 4..=host.sync_nanos);
                    host.sync_ends = host.sync_ends.max(now).max(host.hangs_until) + nanos;
                    let at = host.sync_ends.next_multiple_of(host.sync_interval_nanos.max(1));
                    self.schedule(at, SimEvent::Synced { host: id, generation });
                }
                Ok(false) => {
                    process.node.on_disk_full(true);
                    if process.refused.len() == 1 {
                        self.counts.disk_full += 1;
                        let again = SimEvent::RetryLog { host: id, generation };
                        self.schedule(now + RETRY_NANOS, again);
                    }
                }
                Err(error) => {
                    return self.end(id, StopReason::Storage(error.to_string()));
                }
            }
        }
    }

    /// Ends a process that has stopped itself. The host stays on, so no write is lost.
    fn end(&mut self, id: NodeId, reason: StopReason) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.crash(Crash::KeepEverything, &mut self.rng);
        }
        self.record_trace(b"end", id.0);
        self.outputs.push(WorldOutput::Ended(id, reason));
    }

    /// Outputs the events that the replica has applied since the last call.
    fn report_applied(&mut self, id: NodeId) {
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let Some(process) = &host.process else { return };
        let kv = process.node.kv();
        let revision = kv.revision();
        if revision < host.seen {
            let what = format!("{id} went from revision {} back to {revision}", host.seen);
            self.violations.push(Violation { promise: "revision-back", what });
        }
        if revision == host.seen {
            return;
        }
        // A replay after a restart may hold a compaction, too. Clients compact only what the oracle has
        // seen long since, so what is left of the history is all that can be new.
        let from = host.seen.next().max(kv.compacted_revision());
        match kv.history(from, usize::MAX) {
            Ok(Ok(page)) => self.outputs.push(WorldOutput::Applied(id, page.events)),
            refused => {
                let what = format!("{id} does not show its history from {from}: {refused:?}");
                self.violations.push(Violation { promise: "history", what });
            }
        }
        host.seen = revision;
        self.record_trace(b"applied", revision.0.unsigned_abs());
    }
}

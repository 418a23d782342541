//! Applying committed entries: the one place where the replicated state changes.
//!
//! Invariants: entries are applied in order, each once; one that the engine holds already (replay after a
//! restart, or an installed snapshot) is passed over; a payload that does not decode stops the replica,
//! since no other replica could go on either.

use synod_base::{Entry, EntryKind, Instant, LogStart, ProposalId};
use synod_state::Machine;
use synod_state::auth::{AuthCommand, AuthRefusal, Identity};
use synod_state::kv::Command;

use crate::effects::StopReason;
use crate::item::{self, Item};
use crate::node::Node;
use crate::request::{Reply, RequestError, Response};

impl Node {
    /// Applies entries that consensus has committed.
    pub(crate) fn apply(&mut self, now: Instant, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        for entry in entries {
            if entry.index <= self.machine.applied.position.index {
                continue;
            }
            self.machine.applied.position = LogStart { index: entry.index, term: entry.term };
            self.machine.position_moved = true;
            match entry.kind {
                EntryKind::Membership => self.apply_change(&entry),
                EntryKind::Normal => self.apply_items(now, &entry),
            }
            if self.host.stopped.is_some() {
                return;
            }
        }
        self.replica.core.on_applied(last);
    }

    fn apply_items(&mut self, now: Instant, entry: &Entry) {
        self.forget_refused_change(entry);
        let items = match item::unpack(entry.payload.clone()) {
            Ok(items) => items,
            Err(error) => return self.stop_on_entry(entry, &error),
        };
        for (id, item) in items {
            match Item::decode(item) {
                Ok(Item::Kv(command)) => {
                    self.apply_if_allowed(now, id, &Identity::Nobody, &command)
                }
                Ok(Item::KvBy(who, command)) => self.apply_if_allowed(now, id, &who, &command),
                Ok(Item::Auth(who, command)) => self.apply_auth(id, &who, &command),
                Ok(other) => self.apply_member_item(id, other),
                Err(error) => return self.stop_on_entry(entry, &error),
            }
            if self.host.stopped.is_some() {
                return;
            }
        }
    }

    fn apply_if_allowed(
        &mut self,
        now: Instant,
        id: ProposalId,
        who: &Identity,
        command: &Command,
    ) {
        match self.machine.auth.check_command(who, command, &self.machine.kv) {
            Ok(()) => self.apply_command(now, id, command),
            Err(refusal) => self.refuse_command(now, id, command, refusal),
        }
    }

    fn refuse_command(
        &mut self,
        now: Instant,
        id: ProposalId,
        command: &Command,
        refusal: AuthRefusal,
    ) {
        if let Command::LeaseGrant { id: lease, .. } = command {
            self.machine.lease_clock.release(*lease, id);
        }
        let Some(token) = self.replica.proposals.finish(id) else { return };
        // This node's own, from before it knew that there are users: now it says who it is.
        if refusal == AuthRefusal::UserEmpty && *self.identities.of(token) == Identity::Node {
            let deadline = now + self.config.timing.request_timeout;
            if let Err(error) = self.write(deadline, token, command.clone()) {
                self.reply(token, Err(error));
            }
            return;
        }
        self.reply(token, Err(refusal.into()));
    }

    fn apply_auth(&mut self, id: ProposalId, who: &Identity, command: &AuthCommand) {
        let auth = &mut self.machine.auth;
        let answer =
            auth.check_root(who).and_then(|()| auth.apply(command, &mut self.machine.batch));
        if answer.is_ok() {
            self.on_auth_changed();
        }
        if let Some(token) = self.replica.proposals.finish(id) {
            let reply = answer.map(|answer| (self.header(), Response::Auth(answer)));
            self.reply(token, reply.map_err(RequestError::from));
        }
    }

    fn apply_command(&mut self, now: Instant, id: ProposalId, command: &Command) {
        if matches!(command, Command::Compact { .. }) {
            // Whoever has kept up must not lose, to a compaction in the same turn, what came before it.
            let header = self.header();
            if let Err(error) = self.machine.hub.before_compaction(
                header,
                &self.machine.kv,
                &mut self.host.deliveries,
            ) {
                return self.stop_on(error);
            }
        }
        let outcome = match self.machine.kv.execute(command, &mut self.machine.batch) {
            Ok(outcome) => outcome,
            Err(error) => return self.stop_on(error),
        };
        if let Command::LeaseGrant { id: lease, .. } = command {
            self.machine.lease_clock.release(*lease, id);
        }
        if self.machine.leading.is_some() && outcome.is_ok() {
            match command {
                Command::LeaseGrant { id, .. } => {
                    let granted = self.machine.kv.lease(*id).map_or(0, |lease| lease.ttl_seconds);
                    self.machine.lease_clock.start(now, *id, granted);
                }
                Command::LeaseRevoke { id } => self.machine.lease_clock.remove(*id),
                _ => {}
            }
        }
        if let Some(token) = self.replica.proposals.finish(id) {
            let reply: Reply = match outcome {
                Ok(result) => Ok((self.header(), Response::Write(result))),
                Err(refusal) => Err(RequestError::Refused(refusal)),
            };
            self.reply(token, reply);
        }
    }

    pub(crate) fn stop_on_entry(&mut self, entry: &Entry, error: &synod_base::DecodeError) {
        self.stop(StopReason::DamagedEntry(format!("entry {}: {error}", entry.index)));
    }
}

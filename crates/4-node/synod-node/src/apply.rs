//! Applies committed entries. This is the only place where a node's replicated state changes. `replay.rs`
//! must make the same changes to a backup.
//!
//! Entries are applied in order, each once. An entry that the engine already holds (after a restart or a
//! snapshot) is skipped. A payload that does not decode stops the replica, because no other replica could
//! apply it either.

use synod_base::{Entry, EntryKind, Instant, LogStart, ProposalId, Wire};
use synod_state::Machine;
use synod_state::auth::{Auth, AuthCommand, AuthRefusal, Identity};
use synod_state::kv::{Command, Kv};

use crate::effects::StopReason;
use crate::item::{self, Item};
use crate::node::Node;
use crate::request::{Reply, RequestError, Response};

impl Node {
    /// Applies entries that consensus has committed.
    pub(crate) fn apply(&mut self, now: Instant, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        for entry in entries {
            if entry.index <= self.state.applied.position.index {
                continue;
            }
            self.state.applied.position = LogStart { index: entry.index, term: entry.term };
            self.state.position_moved = true;
            match entry.kind {
                EntryKind::Membership => self.apply_change(&entry),
                EntryKind::Normal => self.apply_items(now, &entry),
            }
            if self.io.stopped.is_some() {
                return;
            }
        }
        self.consensus.core.on_applied(last);
    }

    fn apply_items(&mut self, now: Instant, entry: &Entry) {
        self.fail_rejected_change(entry);
        let items = match item::unpack(entry.payload.clone()) {
            Ok(items) => items,
            Err(error) => return self.stop_on_entry(entry, &error),
        };
        for (id, item) in items {
            match Item::from_bytes(item) {
                Ok(Item::Kv(command)) => {
                    self.apply_if_allowed(now, id, &Identity::Nobody, &command)
                }
                Ok(Item::KvBy(who, command)) => self.apply_if_allowed(now, id, &who, &command),
                Ok(Item::Auth(who, command)) => self.apply_auth(id, &who, &command),
                Ok(Item::Format { format, stored_on }) => self.apply_format(id, format, &stored_on),
                Ok(Item::Follow(command)) => self.apply_follow(now, id, &command),
                Ok(other) => self.apply_member_item(id, other),
                Err(error) => return self.stop_on_entry(entry, &error),
            }
            if self.io.stopped.is_some() {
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
        match check_command(&self.state.auth, &self.state.kv, who, command) {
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
            self.state.lease_clock.release(*lease, id);
        }
        let Some(token) = self.consensus.proposals.finish(id) else { return };
        // The node proposed this before it knew that users exist. Propose it again with its identity.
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
        let auth = &mut self.state.auth;
        let answer = auth.check_root(who).and_then(|()| auth.apply(command, &mut self.state.batch));
        if answer.is_ok() {
            self.on_auth_changed();
        }
        if let Some(token) = self.consensus.proposals.finish(id) {
            let reply = answer.map(|answer| (self.header(), Response::Auth(answer)));
            self.reply(token, reply.map_err(RequestError::from));
        }
    }

    fn apply_command(&mut self, now: Instant, id: ProposalId, command: &Command) {
        if matches!(command, Command::Compact { .. }) && !self.state.kv.is_partial() {
            // Synced watchers must get this turn's earlier events before they are compacted.
            let header = self.header();
            if let Err(error) =
                self.state.hub.before_compaction(header, &self.state.kv, &mut self.io.deliveries)
            {
                return self.stop_on(error);
            }
        }
        let outcome = match self.state.kv.execute(command, &mut self.state.batch) {
            Ok(outcome) => outcome,
            Err(error) => return self.stop_on(error),
        };
        if let Command::LeaseGrant { id: lease, .. } = command {
            self.state.lease_clock.release(*lease, id);
        }
        if self.state.leading.is_some() && outcome.is_ok() {
            match command {
                Command::LeaseGrant { id, .. } => {
                    let granted = self.state.kv.lease(*id).map_or(0, |lease| lease.ttl_seconds);
                    self.state.lease_clock.start(now, *id, granted);
                }
                Command::LeaseRevoke { id } => self.state.lease_clock.remove(*id),
                _ => {}
            }
        }
        if let Some(token) = self.consensus.proposals.finish(id) {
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

/// Decides whether a committed command takes effect.
pub(crate) fn check_command(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    command: &Command,
) -> Result<(), AuthRefusal> {
    auth.check_command(who, command, kv)?;
    match kv.is_following() && !matches!(command, Command::Compact { .. }) {
        true => Err(AuthRefusal::Following),
        false => Ok(()),
    }
}

//! The rules for a team's keys: its quota, and that it sees neither other leases nor an earlier owner's
//! history.
//!
//! The node that receives a request applies them, before anything is proposed. The router of that node knows
//! the size of the team's other data, and sets the limit for its keys (`synod-tables/src/router/quotas.rs`).

use synod_base::teams::owner_of_key;
use synod_base::{LeaseId, Revision};
use synod_state::auth::{Access, Identity};
use synod_state::kv::{Command, KeyRange, PutRequest, TxnOp, TxnRequest};

use crate::cancellations::cancellation_bytes;
use crate::control_writes::puts_of;
use crate::node::Node;
use crate::request::{Request, RequestError};

impl Node {
    /// Refuses a write that would take a team over its quota.
    pub(crate) fn check_team_quotas(
        &mut self,
        writer_is_node: bool,
        command: &Command,
    ) -> Result<(), RequestError> {
        if self.io.team_key_limits.is_empty() {
            return Ok(());
        }
        let mut added = 0;
        for put in puts_of(command).into_iter().filter(|put| is_limited(writer_is_node, put)) {
            let Some(team) = owner_of_key(&put.key) else { continue };
            let Some(limit) = self.io.team_key_limits.get(team) else { continue };
            let Some(used) = self.state.kv.team_bytes(team) else { continue };
            added += (put.key.len() + put.value.len()) as u64;
            let ceilings = &mut self.io.team_key_ceilings;
            if used + added <= *limit {
                ceilings.remove(team);
            } else if cancellation_bytes(command).is_none() {
                let allowance = MIN_ALLOWANCE_BYTES.max(used / 2);
                let ceiling = *ceilings.entry(team.into()).or_insert(used + allowance);
                if !changes_state(put, command) || used + added > ceiling {
                    return Err(RequestError::DiskFull);
                }
            }
        }
        Ok(())
    }

    /// A lease has no owner, so a member of a team sees only those whose keys it may read.
    pub(crate) fn visible_leases(&self, who: &Identity) -> Vec<LeaseId> {
        let (auth, kv) = (&self.state.auth, &self.state.kv);
        let sees_all = auth.team_of(who).is_none() || auth.check_root(who).is_ok();
        let visible = kv.leases().filter(|(id, lease)| {
            sees_all
                || (!lease.keys.is_empty() && auth.check_lease(who, *id, Access::Read, kv).is_ok())
        });
        visible.map(|(id, _)| id).collect()
    }

    /// Moves a read of a team's keys from before the team's creation to that moment, at which the prefix was
    /// empty.
    pub(crate) fn hide_earlier_owners(&self, who: &Identity, request: &mut Request) {
        match request {
            Request::Range { request, .. } | Request::RangeInParts { request, .. } => {
                self.raise_revision(who, &request.range, &mut request.revision);
            }
            Request::ReadTxn { request: txn, .. } | Request::Write(Command::Txn(txn)) => {
                self.raise_revisions(who, txn);
            }
            _ => {}
        }
    }

    fn raise_revisions(&self, who: &Identity, txn: &mut TxnRequest) {
        for op in txn.success.iter_mut().chain(&mut txn.failure) {
            match op {
                TxnOp::Range(read) => self.raise_revision(who, &read.range, &mut read.revision),
                TxnOp::Txn(inner) => self.raise_revisions(who, inner),
                TxnOp::Put(_) | TxnOp::DeleteRange(_) => {}
            }
        }
    }

    /// The revision 0 stands for the current one.
    pub(crate) fn raise_revision(&self, who: &Identity, range: &KeyRange, revision: &mut Revision) {
        if *revision > Revision(0)
            && let Some(team) = owner_of_key(&range.key)
            && let Some(since) = self.state.kv.team_since(team)
            && !self.state.auth.reads_earlier_owners(who, team)
        {
            *revision = since.max(*revision);
        }
    }
}

/// Nodes keep their records of a team's objects going at its quota. But they also write Consul's keys and the
/// outputs of jobs for clients.
fn is_limited(writer_is_node: bool, put: &PutRequest) -> bool {
    let is_record = put.key.starts_with(b"synod/") && !put.key.starts_with(b"synod/consul/kv/");
    !(writer_is_node && (is_record || put.ignore_value))
}

/// Whether a put may use a team's allowance beyond its quota. With that, the team can still empty its queues,
/// cancel its jobs, report its health and release its locks.
fn changes_state(put: &PutRequest, command: &Command) -> bool {
    let ends_state = |op: &TxnOp| match op {
        TxnOp::Put(other) => other.key.starts_with(b"synod/consul/locks/"),
        other => matches!(other, TxnOp::DeleteRange(_)),
    };
    let is_transition = matches!(command, Command::Txn(txn) if txn.success.iter().any(ends_state));
    put.key.starts_with(b"synod/")
        && put.key.len() + put.value.len() <= MAX_STATE_BYTES
        && !put.ignore_value
        && (put.lease != LeaseId::NONE
            || put.value.is_empty()
            || put.key.starts_with(b"synod/services/")
            || is_transition)
}

const MAX_STATE_BYTES: usize = 4096;
const MIN_ALLOWANCE_BYTES: u64 = 256 * 1024;

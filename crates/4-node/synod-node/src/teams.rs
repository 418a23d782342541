//! The rules for a team's keys: its quota, and that it does not see the history of an earlier owner.
//!
//! The node that receives a request applies both, before anything is proposed. The router of that node knows
//! the size of the team's other data, and sets the limit for its keys (`synod-tables/src/router/quotas.rs`).

use synod_base::teams::owner_of_key;
use synod_base::{LeaseId, Revision};
use synod_state::auth::Identity;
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
            added += (put.key.len() + put.value.len()) as u64;
            if self.state.kv.team_bytes(team).is_some_and(|used| used + added > *limit)
                && cancellation_bytes(command).is_none()
            {
                return Err(RequestError::DiskFull);
            }
        }
        Ok(())
    }

    /// Moves a member's reads of its team's keys from before the team's creation to that moment, at which the
    /// prefix was empty.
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
            && self.state.auth.team_of(who) == Some(team)
            && let Some(since) = self.state.kv.team_since(team)
        {
            *revision = since.max(*revision);
        }
    }
}

/// A team at its quota must still be able to empty its queues, cancel its jobs and stay registered. Nodes
/// keep the records of those going, but they also write Consul's keys and the outputs of jobs for clients.
fn is_limited(writer_is_node: bool, put: &PutRequest) -> bool {
    if !put.key.starts_with(b"synod/") || put.key.starts_with(b"synod/consul/kv/") {
        return !(writer_is_node && put.ignore_value);
    }
    let is_registration = put.lease != LeaseId::NONE && put.value.len() <= MAX_REGISTRATION_BYTES;
    !writer_is_node && !is_registration && (put.ignore_value || !put.value.is_empty())
}

const MAX_REGISTRATION_BYTES: usize = 4096;

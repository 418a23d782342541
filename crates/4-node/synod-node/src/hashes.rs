//! `HashKv` requests. A hash reads the whole history, so it is computed in bounded steps, one per turn,
//! and does not block heartbeats or writes. One runs at a time, and a few can be queued.

use std::collections::VecDeque;
use std::time::Duration;

use synod_base::{Instant, Revision};
use synod_state::kv::HashWalk;

use crate::node::Node;
use crate::request::{Reply, RequestError, RequestToken, Response};

/// Limits running and queued hashes together.
const MAX_HASHES: usize = 8;

/// History that is hashed in one turn: about two milliseconds.
const STEP_BYTES: usize = 512 * 1024;

/// Added to the request timeout, because a hash can read gigabytes.
const EXTRA_TIMEOUT: Duration = Duration::from_secs(60);

/// A hash that a client waits for.
#[derive(Debug)]
pub(crate) struct PendingHash {
    token: RequestToken,
    deadline: Instant,
    walk: HashWalk,
}

impl Node {
    /// Queues a hash behind the pending ones.
    pub(crate) fn start_hash(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        revision: Revision,
    ) -> Result<(), RequestError> {
        if self.state.hashes.len() >= MAX_HASHES {
            return Err(RequestError::Overloaded);
        }
        let walk = self.state.kv.start_hash(revision)?;
        self.state.hashes.push_back(PendingHash {
            token,
            deadline: deadline + EXTRA_TIMEOUT,
            walk,
        });
        Ok(())
    }

    /// Advances the oldest hash by one step.
    pub(crate) fn step_hash(&mut self) {
        let Some(mut pending) = self.state.hashes.pop_front() else { return };
        let reply: Reply = match self.state.kv.step_hash(&mut pending.walk, STEP_BYTES) {
            Ok(None) => return self.state.hashes.push_front(pending),
            Ok(Some(Ok(hash))) => {
                let response = Response::HashKv {
                    hash: hash.hash,
                    compact_revision: hash.compacted,
                    hash_revision: hash.revision,
                };
                Ok((self.header(), response))
            }
            Ok(Some(Err(refusal))) => Err(refusal.into()),
            Err(error) => {
                self.stop_on(error);
                Err(RequestError::Stopped)
            }
        };
        self.reply(pending.token, reply);
    }

    pub(crate) fn take_overdue_hashes(&mut self, now: Instant) -> Vec<RequestToken> {
        let (overdue, rest): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.state.hashes).into_iter().partition(|h| h.deadline <= now);
        self.state.hashes = rest;
        overdue.into_iter().map(|pending| pending.token).collect()
    }
}

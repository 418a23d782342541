//! Hands the node's replies to the tasks that wait for them.
//!
//! Waking a task of another thread is a system call. So with network threads, the loop passes a turn's
//! replies to one of them, which wakes the tasks.

use std::time::Instant;

use synod_node::{Effects, Reply, Response};
use synod_request::groups::Outcome;

use super::NodeLoop;
use super::waiting::WaitingRequest;
use crate::metrics::Metrics;

impl NodeLoop {
    pub(super) fn answer(&mut self) {
        if self.effects.replies.is_empty() {
            return;
        }
        self.last_reply_count = self.effects.replies.len();
        let replies = self.effects.replies.drain(..).map(|(token, reply)| {
            (self.waiting.take(token).expect("the node answers each request once"), reply)
        });
        if replies.len() >= MIN_HANDED_OVER
            && let Some(thread) = self.network_threads.next_runtime()
        {
            let (replies, metrics) = (Vec::from_iter(replies), self.metrics.clone());
            thread.spawn(async move { deliver(replies.into_iter(), &metrics) });
        } else {
            deliver(replies, &self.metrics);
        }
    }
}

/// A reply counts toward the memory budget only once its connection has run, so the loop must yield to it.
pub(super) fn has_large_reply(effects: &Effects) -> bool {
    effects.replies.iter().any(|(_, reply)| match reply {
        Ok((_, Response::Groups(Ok(Outcome::Answer(bytes))))) => bytes.len() >= LARGE_REPLY_BYTES,
        _ => false,
    })
}

fn deliver(replies: impl Iterator<Item = (WaitingRequest, Reply)>, metrics: &Metrics) {
    let now = Instant::now();
    for (request, reply) in replies {
        let took = now.saturating_duration_since(request.since);
        metrics.answered(request.kind, took, reply.is_err());
        if request.is_proposal {
            metrics.etcd.proposal_answered(&reply);
        }
        // A client that has gone needs no answer.
        drop(request.reply.send(reply));
    }
}

const LARGE_REPLY_BYTES: usize = 512 * 1024;

/// Fewer replies arrive sooner without the extra step.
const MIN_HANDED_OVER: usize = 4;

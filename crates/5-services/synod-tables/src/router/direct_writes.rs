//! Requests that a leader on this node executes on the caller's thread (`synod-groups/src/readers.rs`), and
//! the wait for their commit.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use synod_base::{GroupId, Term, Wire};
use synod_request::Request;
use synod_request::groups::{Call, LeaderCall, OpenBatch, Outcome, ReplyTime};

use super::Router;
use super::retry::call_result;
use crate::error::TableError;

#[derive(Clone)]
pub(super) struct DirectWrites(Arc<Execute>);

type Execute = dyn Fn(GroupId, &mut dyn Any) -> Option<ReplyTime> + Send + Sync;

#[doc(hidden)]
impl Router {
    /// The same router, with the executor's implementation of [`Router::execute_directly`].
    #[must_use]
    pub fn with_direct_writes(
        self,
        execute: impl Fn(GroupId, &mut dyn Any) -> Option<ReplyTime> + Send + Sync + 'static,
    ) -> Self {
        Router { direct_writes: Some(DirectWrites(Arc::new(execute))), ..self }
    }

    /// Executes a request of a type that the partition's kind defines, and leaves the reply in it. `None` if
    /// it has had no effect, and needs a call.
    #[must_use]
    pub fn execute_directly(&self, group: GroupId, request: &mut dyn Any) -> Option<ReplyTime> {
        (self.direct_writes.as_ref()?.0)(group, request)
    }

    /// Waits for the commit of a batch on this node. After `false`, its outcome is unknown.
    pub fn commit_batch(&self, batch: OpenBatch) -> impl Future<Output = bool> + use<> {
        let call = Call::Leader { group: batch.group, call: LeaderCall::Commit(batch.term) };
        let reply = self.kv.node().begin(Request::Groups { node: batch.leader, call });
        async move { call_result(reply.await).is_ok_and(is_confirmation) }
    }

    /// Waits until all that a partition's leader has executed in this term is committed. Returns false if
    /// the term has ended, so that some of it may be lost.
    pub async fn commit_term(
        &self,
        table: &str,
        group: GroupId,
        term: Term,
    ) -> Result<bool, TableError> {
        let outcome = self.retry_context(table).call_leader(group, LeaderCall::Commit(term), false);
        Ok(outcome.await?.is_some_and(is_confirmation))
    }
}

fn is_confirmation(outcome: Outcome) -> bool {
    let Outcome::Answer(answer) = outcome else { return false };
    bool::from_bytes(answer).unwrap_or(false)
}

impl fmt::Debug for DirectWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DirectWrites")
    }
}

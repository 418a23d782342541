//! Tells prepared parts that their transactions have committed.
//!
//! A primary decides many transactions in one log entry. Those with the same partitions share one command to
//! each. Nothing waits for more to arrive, or for another batch. Only the command that lets the primary
//! forget them does, because no client waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use synod_base::{GroupId, lock};
use synod_request::rows::{Command, TxnId};
use tokio::sync::oneshot;

use crate::router::Router;
use crate::table::QUEUE_PREFIX;

/// By the primary and the other parts. Each entry has a task that is about to take it. A primary limits the
/// number of its open transactions.
pub(super) type UnsentCommits =
    BTreeMap<(GroupId, Vec<(String, GroupId)>), Vec<(TxnId, oneshot::Sender<bool>)>>;

/// By primary: the transactions whose parts all have the decision. Each entry has a task that will take it.
pub(super) type EndedCommits = BTreeMap<GroupId, Vec<TxnId>>;

impl Router {
    /// `table` is the primary's. If this fails, the reconciler or the next user of a row ends the parts. The
    /// receiver learns whether those in queues have committed.
    pub(super) fn announce_commit(
        &self,
        id: TxnId,
        table: &str,
        parts: Vec<(String, GroupId)>,
    ) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        let (key, mut unsent) = ((id.primary, parts), lock(&self.transactions.commits));
        if let Some(waiting) = unsent.get_mut(&key) {
            waiting.push((id, sender));
            return receiver;
        }
        unsent.insert(key.clone(), vec![(id, sender)]);
        let (router, table) = (self.clone(), table.to_owned());
        tokio::spawn(async move {
            let waiting = lock(&router.transactions.commits).remove(&key).unwrap_or_default();
            let (ids, senders): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
            let ((primary, parts), commit) = (key, Command::CommitAll(ids.clone()));
            let (queues, rows): (Vec<_>, Vec<_>) =
                parts.into_iter().partition(|(name, _)| name.starts_with(QUEUE_PREFIX));
            let in_queues = async {
                let is_done = router.commit_parts(&queues, &commit).await;
                // A caller that has stopped waiting needs no answer.
                senders.into_iter().for_each(|sender| _ = sender.send(is_done));
                is_done
            };
            if join(in_queues, router.commit_parts(&rows, &commit)).await == (true, true) {
                router.forget_commits(&table, primary, ids).await;
            }
        });
        receiver
    }

    /// If this fails, the reconciler does it.
    async fn forget_commits(&self, table: &str, primary: GroupId, ids: Vec<TxnId>) {
        let (is_first, is_full) = {
            let mut all = lock(&self.transactions.ended);
            let (is_first, ended) = (!all.contains_key(&primary), all.entry(primary).or_default());
            ended.extend(ids);
            (is_first, ended.len() >= MAX_ENDED)
        };
        if !is_full {
            if !is_first {
                return;
            }
            tokio::time::sleep(FORGET_DELAY).await;
        }
        let Some(ids) = lock(&self.transactions.ended).remove(&primary) else { return };
        drop(self.retry_context(table).write(primary, &Command::ForgetAll(ids)).await);
    }

    async fn commit_parts(&self, parts: &[(String, GroupId)], commit: &Command) -> bool {
        let calls =
            parts.iter().map(|(name, group)| self.retry_context(name).write(*group, commit));
        join_all(Vec::from_iter(calls)).await.iter().all(Result::is_ok)
    }
}

const FORGET_DELAY: Duration = Duration::from_millis(20);
/// A primary has room for 1,024 open transactions, from all routers together.
const MAX_ENDED: usize = 32;

//! Runs a task on one node at a time: on the leader of the coordination group, or on the holder of a lock.
//!
//! A paused node learns late that it has been replaced, so a task must tolerate a short overlap. Each call
//! covers one tenure; a permanent task calls again in a loop.

use std::time::Duration;

use synod_base::NodeId;
use synod_request::groups::{Call, NodeSummary, Outcome};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_request::{Request, RequestError, Response};
use tokio::sync::watch;

use crate::kv::Backend;
use crate::queue::{is_waiter, queue_prefix};
use crate::{ClientError, Consistency, Kv, NodeHandle, OwnershipError, Session, lock};

/// Waits until the node leads the coordination group, and runs `task`. If the node loses the leadership, the
/// task is dropped and the result is `None`. This writes nothing. `node` must have all permissions.
pub async fn while_leader<T>(node: &NodeHandle, task: impl Future<Output = T>) -> Option<T> {
    wait_for_leadership(node, true).await;
    tokio::select! {
        biased;
        () = wait_for_leadership(node, false) => None,
        result = task => Some(result),
    }
}

/// Waits for the lock `name`, runs `task`, and releases the lock. If the lock is lost, the task is dropped
/// and the error is `SessionLost`. Use it if not every node can run the task.
///
/// A node that is much slower than its peers gives up the lock in the same way if another waits for it.
pub async fn while_locked<K: Kv, T>(
    kv: &K,
    name: &[u8],
    ttl_seconds: i64,
    task: impl Future<Output = T>,
) -> Result<T, OwnershipError> {
    while is_handing_over(kv) && queue_length(kv, name).await? > 0 {
        tokio::time::sleep(SLOW_POLL_INTERVAL).await;
    }
    let session = Session::open_for_control(kv, ttl_seconds).await?;
    let result = match session.lock(name).await {
        Ok(held) => tokio::select! {
            biased;
            () = session.lost() => Err(OwnershipError::SessionLost),
            _ = lock::lost(kv, &held) => Err(OwnershipError::SessionLost),
            () = Box::pin(wait_for_successor(kv, name)) => Err(OwnershipError::SessionLost),
            result = task => Ok(result),
        },
        Err(error) => Err(error),
    };
    // If this fails, the lease expires.
    drop(session.close().await);
    result
}

/// Returns when the node of `kv` is slow, and another waits for the lock that it holds.
async fn wait_for_successor<K: Kv>(kv: &K, name: &[u8]) {
    if let Some(mut summary) = summary_of(kv) {
        while summary.wait_for(|node| node.is_handing_over).await.is_ok() {
            // A read that fails is repeated. If the store stays unreachable, the session ends.
            if queue_length(kv, name).await.is_ok_and(|length| length > 1) {
                return;
            }
            tokio::time::sleep(SLOW_POLL_INTERVAL).await;
        }
    }
    std::future::pending().await
}

fn is_handing_over<K: Kv>(kv: &K) -> bool {
    summary_of(kv).is_some_and(|summary| summary.borrow().is_handing_over)
}

fn summary_of<K: Kv>(kv: &K) -> Option<watch::Receiver<NodeSummary>> {
    match kv.backend()? {
        Backend::Node(node) => node.summary.clone(),
        Backend::Remote(_) => None,
    }
}

/// The holder of a lock and its waiters, as far as this node has applied the log.
async fn queue_length<K: Kv>(kv: &K, name: &[u8]) -> Result<usize, ClientError> {
    let prefix = queue_prefix(name);
    let request = RangeRequest { range: KeyRange::prefix(prefix.clone()), ..Default::default() };
    let (_, found) = kv.range(request, Consistency::Serializable).await?;
    Ok(found.kvs.iter().filter(|key| is_waiter(&prefix, key)).count())
}

async fn wait_for_leadership(node: &NodeHandle, wanted: bool) {
    let mut summary = node.summary.clone();
    loop {
        if let Some(summary) = &mut summary {
            // It fails if the node has stopped, which the request reports too.
            drop(summary.wait_for(|summary| summary.leads == wanted).await);
        }
        let request = Request::Groups { node: NodeId::NONE, call: Call::ClusterView };
        match node.begin(request).await {
            Ok((_, Response::Groups(Ok(Outcome::ClusterView(view))))) if view.leads == wanted => {
                return;
            }
            Err(RequestError::Stopped) if !wanted => return,
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::future::pending;

    use synod_request::Header;
    use synod_request::groups::ClusterView;
    use tokio::time::Instant;

    use super::*;
    use crate::Inbound;

    /// A node that answers successive polls with these results, and then stops.
    fn node(polls: Vec<Result<bool, RequestError>>) -> NodeHandle {
        let (node, mut inbox) = NodeHandle::new(4);
        tokio::spawn(async move {
            for poll in polls {
                let Some(Inbound::Request(_, reply)) = inbox.recv().await else { return };
                let view =
                    |leads| Outcome::ClusterView(ClusterView { leads, ..Default::default() });
                let answer = |leads| (Header::default(), Response::Groups(Ok(view(leads))));
                drop(reply.send(poll.map(answer)));
            }
        });
        node
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_starts_when_its_node_becomes_the_leader() {
        let node = node(vec![Ok(false), Err(RequestError::Overloaded), Ok(true), Ok(true)]);
        let start = Instant::now();
        assert_eq!(while_leader(&node, async { start.elapsed() }).await, Some(POLL_INTERVAL * 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_survives_overload_but_not_the_end_of_the_leadership() {
        for end in [Ok(false), Err(RequestError::Stopped)] {
            let node = node(vec![Ok(true), Err(RequestError::Overloaded), Ok(true), end]);
            let start = Instant::now();
            assert_eq!(while_leader(&node, pending::<()>()).await, None);
            assert_eq!(start.elapsed(), POLL_INTERVAL * 2);
        }
    }
}

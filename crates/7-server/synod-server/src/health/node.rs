//! The checks of this node behind `/livez`, `/readyz`, `/health` and the probes of peers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_base::NodeId;
use synod_client::NodeHandle;
use synod_node::{Request, RequestError, Response};
use synod_protocol::Context;
use synod_state::kv::{KeyRange, RangeRequest};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::replicas::{Replicas, cluster_view};
use crate::data_folder::{DataFolder, Presence};

/// Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct NodeHealth {
    node: NodeHandle,
    id: NodeId,
    started_at: Instant,
    /// Locked during a check, so that a hung disk blocks only one thread.
    directory: Arc<Mutex<Presence>>,
    /// The partitions have caught up since the node started or last failed a check. Later lag is ignored,
    /// because under overload it would make all nodes unready at once.
    has_caught_up: Arc<AtomicBool>,
}

/// The messages in capitals are etcd's.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unhealthy {
    #[error("RAFT NO LEADER")]
    NoLeader,
    #[error("RANGE ERROR:no answer in time")]
    ReadTimedOut,
    #[error("ALARM NOSPACE")]
    NoSpace,
    #[error("RANGE ERROR:{0}")]
    ReadFailed(RequestError),
    #[error("the data directory is missing, incomplete or replaced")]
    DirectoryGone,
    #[error("the data directory does not respond")]
    DirectoryTimedOut,
    #[error("partitions that are still catching up: {0}")]
    Lagging(usize),
    #[error("waiting for the leaders of its partitions")]
    LagUnknown,
}

impl NodeHealth {
    pub fn new(context: &Context, folder: &DataFolder) -> io::Result<Self> {
        Ok(NodeHealth {
            node: context.node.clone(),
            id: context.node_id,
            started_at: Instant::now(),
            directory: Arc::new(Mutex::new(Presence::of(folder)?)),
            has_caught_up: Arc::default(),
        })
    }

    /// The node has its data directory, and can read its local state.
    pub async fn check_local(&self) -> Result<(), Unhealthy> {
        self.check_directory().await?;
        self.read(false).await
    }

    /// The node has its data directory, and has caught up with the coordination group.
    pub async fn check_current(&self) -> Result<(), Unhealthy> {
        self.check_directory().await?;
        self.read(true).await.inspect_err(|_| self.has_caught_up.store(false, Ordering::Relaxed))
    }

    /// Like `check_current`, and all its partitions that can catch up have done so.
    pub async fn check_ready(&self) -> Result<(), Unhealthy> {
        self.check_current().await?;
        if self.has_caught_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        let view = cluster_view(&self.node).await.ok_or(Unhealthy::ReadTimedOut)?;
        if !view.has_groups {
            return Ok(());
        }
        let nodes: Vec<NodeId> = view.members.iter().map(|member| member.id).collect();
        let is_done = |all: &Replicas| all.lagging_on(self.id) == 0;
        let replicas = Replicas::observe(&self.node, &nodes, is_done).await;
        match replicas.lagging_on(self.id) {
            0 if replicas.is_lag_known(self.id, &nodes) => {
                self.has_caught_up.store(true, Ordering::Relaxed)
            }
            0 if self.started_at.elapsed() < LEADER_WAIT => return Err(Unhealthy::LagUnknown),
            0 => {}
            // Waiting does not help with a full disk.
            _ if replicas.is_full(self.id) || self.is_disk_full().await => {}
            count => return Err(Unhealthy::Lagging(count)),
        }
        Ok(())
    }

    /// Neither the disk nor the quota is exhausted.
    pub async fn check_space(&self) -> Result<(), Unhealthy> {
        let Ok((_, Response::Status(status))) = self.node.request(Request::Status).await else {
            return Ok(());
        };
        // The alarm may outlast its reason, this does not.
        let is_over_quota = status.quota_alarm && status.stored_bytes > status.quota_bytes;
        match status.disk_full || is_over_quota {
            true => Err(Unhealthy::NoSpace),
            false => Ok(()),
        }
    }

    async fn is_disk_full(&self) -> bool {
        let status = self.node.request(Request::Status).await;
        matches!(status, Ok((_, Response::Status(status))) if status.disk_full)
    }

    async fn check_directory(&self) -> Result<(), Unhealthy> {
        let check = async {
            let directory = self.directory.clone().lock_owned().await;
            tokio::task::spawn_blocking(move || directory.is_intact()).await
        };
        match timeout(HEALTH_TIMEOUT, check).await {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false)) => Err(Unhealthy::DirectoryGone),
            Ok(Err(_)) | Err(_) => Err(Unhealthy::DirectoryTimedOut),
        }
    }

    /// Reads a key as a client would.
    async fn read(&self, linearizable: bool) -> Result<(), Unhealthy> {
        let range = KeyRange::one("health");
        let request = RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
        match timeout(HEALTH_TIMEOUT, self.node.request(Request::Range { request, linearizable }))
            .await
        {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RequestError::NoLeader)) => Err(Unhealthy::NoLeader),
            Ok(Err(error)) => Err(Unhealthy::ReadFailed(error)),
            Err(_) => Err(Unhealthy::ReadTimedOut),
        }
    }
}

pub(super) const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// For this long after the start, a partition without a known leader is assumed to be electing one.
const LEADER_WAIT: Duration = Duration::from_secs(15);

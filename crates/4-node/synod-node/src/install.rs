//! Installs a received snapshot (`snapshot.rs`) in a task, so that the node's partitions keep running.
//!
//! Meanwhile the replica has neither its old nor its new state. It takes no part in the group, does not
//! access that state, and makes requests wait. If the disk fills up halfway, it rejects them until a retry
//! succeeds. Copied data is kept, so retries need no extra space. After a crash, the next start finishes
//! the installation, and needs the same space.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{Instant, LogStart, NodeId};
use synod_groups::Task;
use synod_state::auth::{Auth, Identity};
use synod_state::kv::Kv;
use synod_storage::engine::{Engine, EngineError};

use crate::effects::StopReason;
use crate::meta::Applied;
use crate::node::Node;
use crate::request::{Request, RequestError, RequestToken};
use crate::snapshot::Installation;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An installation that has not finished.
pub(crate) struct PendingInstall {
    /// `None` while a task has it.
    installation: Option<Installation>,
    from: NodeId,
    /// Passed to consensus once the snapshot is installed.
    message: Bytes,
    /// Set once an attempt has run out of space.
    retry_at: Option<Instant>,
    /// Each with the time of its arrival.
    requests: VecDeque<(Instant, RequestToken, Request)>,
}

/// The result of a task.
pub(crate) enum Attempt {
    Installed(Box<(Applied, Kv, Auth)>),
    NoSpace(Installation),
    Failed(StopReason),
}

impl Node {
    /// Reports the free disk space above the reserve. A snapshot that does not fit is refused. Before the
    /// first call, none is.
    pub fn on_free_space(&mut self, bytes: u64) {
        self.io.free_bytes = Some(bytes);
    }

    /// Whether this replica has neither its old nor its new state.
    pub(crate) fn is_installing(&self) -> bool {
        self.consensus.pending_install.is_some()
    }

    pub(crate) fn install_lacks_space(&self) -> bool {
        self.consensus.pending_install.as_ref().is_some_and(|pending| pending.retry_at.is_some())
    }

    /// Starts to replace the state with the staged snapshot.
    pub(crate) fn install_snapshot(&mut self, from: NodeId, position: LogStart, message: Bytes) {
        let (installation, requests) = (Some(Installation::new(position)), VecDeque::new());
        self.consensus.pending_install =
            Some(PendingInstall { installation, from, message, retry_at: None, requests });
    }

    pub(crate) fn take_install_task(&mut self, now: Instant) -> Option<Task> {
        let pending = self.consensus.pending_install.as_mut()?;
        let is_due = pending.retry_at.is_none_or(|at| at <= now);
        let mut installation = pending.installation.take_if(|_| is_due)?;
        let engine = self.state.engine.clone();
        Some(Task::of_coordination(move || match installation.resume(&*engine) {
            Ok(()) => load_state(&engine).unwrap_or_else(Attempt::Failed),
            Err(EngineError::NoSpace(_)) => Attempt::NoSpace(installation),
            Err(error) => Attempt::Failed(error.into()),
        }))
    }

    pub(crate) fn on_install_attempt(&mut self, now: Instant, attempt: Attempt) {
        let mut pending = self.consensus.pending_install.take().expect("it outlives its task");
        let requests = std::mem::take(&mut pending.requests);
        self.io.now = now;
        match attempt {
            Attempt::Installed(state) => {
                (self.state.applied, self.state.kv, self.state.auth) = *state;
                self.state.kv.set_cache_limit(Kv::cache_limit_bytes(&self.state.txn_reads.memory));
                self.state.ranges.on_store_replaced();
                self.state.hub.on_store_replaced(self.state.kv.revision());
                self.on_auth_changed();
                self.consensus.members_changed = true;
                if let Err(error) = self.step(pending.from, pending.message) {
                    // The state is now at a position from which the log cannot continue.
                    self.stop(StopReason::Storage(error.to_string()));
                }
            }
            Attempt::NoSpace(installation) => {
                pending.installation = Some(installation);
                pending.retry_at = Some(now + RETRY_INTERVAL);
                self.consensus.pending_install = Some(pending);
            }
            Attempt::Failed(reason) => self.stop(reason),
        }
        for (arrived_at, token, request) in requests {
            self.admit_request(arrived_at, token, request);
        }
    }

    /// Keeps a request until the installation ends, or rejects it so that its client tries another member.
    pub(crate) fn wait_for_install(&mut self, now: Instant, token: RequestToken, request: Request) {
        let is_write = matches!(request, Request::Write(_));
        // The executor checks a user's write against the stored keys, which are incomplete now.
        let is_unchecked = is_write
            && self.state.auth.is_enabled()
            && *self.identities.of(token) != Identity::Node;
        let pending = self.consensus.pending_install.as_mut().expect("the caller has checked");
        let error = match pending.retry_at {
            Some(_) if is_write => RequestError::DiskFull,
            None if !is_unchecked && pending.requests.len() < MAX_WAITING_PROPOSALS => {
                return pending.requests.push_back((now, token, request));
            }
            _ => RequestError::NoLeader,
        };
        self.reply(token, Err(error));
    }

    pub(crate) fn take_overdue_install_waiters(&mut self, now: Instant) -> Vec<RequestToken> {
        let Some(pending) = &mut self.consensus.pending_install else { return Vec::new() };
        let timeout = self.config.timing.request_timeout;
        let overdue = pending.requests.partition_point(|(at, ..)| *at + timeout <= now);
        pending.requests.drain(..overdue).map(|(_, token, _)| token).collect()
    }
}

/// Reads the whole history, to build its index.
fn load_state(engine: &Arc<dyn Engine>) -> Result<Attempt, StopReason> {
    let applied = Applied::load(&**engine).map_err(|why| StopReason::Storage(why.to_string()))?;
    let kv = Kv::open(engine.clone()).map_err(|why| StopReason::Storage(why.to_string()))?;
    Ok(Attempt::Installed(Box::new((applied, kv, Auth::open(&**engine)?))))
}

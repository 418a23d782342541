//! What all threads of a running gateway share.

use std::fmt::Arguments;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use synod_base::lock;
use synod_base::memory::MemoryBudget;
use synod_net::log_limit::LogLimit;
use synod_net::supervisor::Supervisor;
use synod_registry::View;
use synod_routing::rate_limit::Limiter;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::access_log::AccessLog;
use crate::acme::Acme;
use crate::mesh::Sidecar;
use crate::metrics::Metrics;
use crate::options::{FileSource, GatewayOptions};
use crate::proxy::FailedCalls;
use crate::routes::LiveRoutes;
use crate::secrets::LiveSecrets;
use crate::spans::Exporter;
use crate::upstream::Endpoints;

/// Locks are taken in this order: `routes` or `sidecar`, `services`, a route's backend, `endpoints`.
pub(crate) struct State {
    pub options: GatewayOptions,
    pub started: Instant,
    pub phase: watch::Sender<Phase>,
    pub routes: RwLock<LiveRoutes>,
    pub services: View,
    pub endpoints: Endpoints,
    pub limiter: Limiter,
    /// The gateway's account, if it runs in a node.
    pub memory: Option<MemoryBudget>,
    /// The size of the request bodies in temporary files.
    pub buffer_files_bytes: AtomicU64,
    pub metrics: Arc<Metrics>,
    pub access_log: Option<AccessLog>,
    pub spans: Option<Exporter>,
    pub files: Option<FileSource>,
    pub secrets: LiveSecrets,
    pub acme: Option<Arc<Acme>>,
    /// Makes it a mesh proxy, which does not use `routes`.
    pub sidecar: Option<Sidecar>,
    pub failed_calls: FailedCalls,
    /// `None` in a node.
    pub supervisor: Option<Supervisor>,
    pub log_limit: Mutex<LogLimit>,
}

/// The steps of a shutdown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    Serving,
    /// Readiness fails, and HTTP/1 connections close after their next response.
    Draining,
    /// The ports are closed, and open requests finish.
    Closing,
}

impl State {
    pub fn routes(&self) -> RwLockReadGuard<'_, LiveRoutes> {
        self.routes.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn routes_mut(&self) -> RwLockWriteGuard<'_, LiveRoutes> {
        self.routes.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub async fn closing(&self) {
        drop(self.phase.subscribe().wait_for(|phase| *phase == Phase::Closing).await);
    }

    /// Logs a warning, at a limited rate.
    pub fn warn(&self, what: Arguments<'_>) {
        if let Some(suppressed) = lock(&self.log_limit).pass() {
            tracing::warn!(suppressed, "gateway: {what}");
        }
    }
}

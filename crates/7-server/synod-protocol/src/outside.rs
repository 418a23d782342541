//! The gate for all work that has an effect outside the cluster. It keeps a restored copy from acting in the
//! name of its original.
//!
//! Once the gate is open, it stays open. So work checks it once, and is never stopped halfway. The server
//! decides when it opens (`synod-server/src/original/`).

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::Context;
use crate::objects::ObjectError;

/// Whether this cluster may act on other systems. Cheap to clone.
#[derive(Clone, Debug)]
pub struct OutsideGate(watch::Receiver<GateState>);

/// What a node knows about its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GateState {
    /// A restored cluster is looking for its original, or a new member has no data yet.
    Undecided,
    Copy,
    Open,
}

/// Looks for signs that another cluster uses a feature's outside systems, without changing those. It returns
/// a clause that describes the first sign. A feature pushes it onto the context's extensions.
#[derive(Clone)]
pub struct OriginalDetector(pub Arc<dyn Fn() -> BoxFuture<'static, Detection> + Send + Sync>);

/// An error means that this cluster could not look, and should try again.
pub type Detection = Result<Option<String>, String>;

impl OutsideGate {
    /// A gate that follows this state.
    #[must_use]
    pub fn new(state: watch::Receiver<GateState>) -> Self {
        OutsideGate(state)
    }

    /// The current state.
    #[must_use]
    pub fn state(&self) -> GateState {
        *self.0.borrow()
    }

    /// Waits until the gate is open, which on a copy is until its promotion.
    pub async fn opened(mut self) {
        if self.0.wait_for(|state| *state == GateState::Open).await.is_err() {
            std::future::pending().await
        }
    }

    /// Admits a request, or tells its client why not. It waits for a decision that is pending.
    pub async fn admit(&self) -> Result<(), ObjectError> {
        let mut state = self.0.clone();
        let decided = state.wait_for(|state| *state != GateState::Undecided);
        match timeout(DECISION_TIMEOUT, decided).await.map(|state| state.map(|state| *state)) {
            Ok(Ok(GateState::Open)) => Ok(()),
            Ok(Ok(GateState::Copy)) => Err(ObjectError::conflict(COPY_REFUSAL)),
            _ => Err(ObjectError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "this node does not know yet whether its cluster is a restored copy",
            )),
        }
    }
}

impl Context {
    /// The server's gate. It is open in a context that no server has made.
    #[doc(hidden)]
    pub fn outside(&self) -> OutsideGate {
        self.extensions().get().unwrap_or_else(|_| OutsideGate(watch::channel(GateState::Open).1))
    }
}

/// What the clients of a copy are told.
pub const COPY_REFUSAL: &str = "this cluster is a restored copy, and touches nothing outside itself; \
    if it is to replace its original, run `synod promote`";

const DECISION_TIMEOUT: Duration = Duration::from_secs(30);

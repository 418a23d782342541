//! Runs the node's deferred reads outside its loop. They run one at a time, so that one of two cores is
//! always left to the loop, and are skipped if the client has disconnected.

use std::sync::Arc;
use std::time::Instant;

use synod_node::{DeferredRead, RequestError};
use tokio::sync::{Semaphore, mpsc};

use super::EngineEvent;
use super::waiting::WaitingRequest;
use crate::metrics::Metrics;

#[derive(Debug)]
pub(super) struct DeferredReads {
    turns: Arc<Semaphore>,
    metrics: Arc<Metrics>,
    on_failure: mpsc::UnboundedSender<EngineEvent>,
}

impl DeferredReads {
    pub(super) fn new(
        metrics: Arc<Metrics>,
        on_failure: mpsc::UnboundedSender<EngineEvent>,
    ) -> Self {
        DeferredReads { turns: Arc::new(Semaphore::new(1)), metrics, on_failure }
    }

    /// Reads, and answers the request.
    pub(super) fn start(&self, read: DeferredRead, request: WaitingRequest) {
        let (turns, metrics) = (self.turns.clone(), self.metrics.clone());
        let on_failure = self.on_failure.clone();
        tokio::spawn(async move {
            let turn = turns.acquire().await;
            if request.reply.is_closed() {
                return;
            }
            let reply = match tokio::task::spawn_blocking(|| read.read()).await {
                Ok(Ok(reply)) => reply,
                Ok(Err(error)) => {
                    // The loop may have ended meanwhile.
                    drop(on_failure.send(EngineEvent::Unreadable(error)));
                    Err(RequestError::Stopped)
                }
                Err(_) => Err(RequestError::Stopped),
            };
            drop(turn);
            let took = Instant::now().saturating_duration_since(request.since);
            metrics.answered(request.kind, took, reply.is_err());
            drop(request.reply.send(reply));
        });
    }
}

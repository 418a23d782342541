//! Reads the node's metrics into its [`History`], and serves that to the consoles of other nodes.
//!
//! It reads at the start of every interval, and again whenever the history is used. The routes need no user,
//! because they show only what `/metrics` has shown.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use prometheus_client::metrics::counter::Counter;
use synod_client::NodeHandle;
use synod_client::background::LoopStatus;
use synod_net::response::{JSON, respond, text};
use synod_node::{Request, Response as NodeResponse};
use synod_protocol::{ApiMetrics, Context, Service};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep};

use crate::history::{History, Period, Reading};

pub(crate) struct Sampler {
    pub apis: ApiMetrics,
    node: NodeHandle,
    leader_changes: Counter,
    started: Instant,
    started_unix_ms: u64,
    history: Arc<Mutex<History>>,
}

impl Sampler {
    pub fn new(context: &Context) -> Arc<Self> {
        let started_unix_ms = synod_client::system_time_ms();
        Arc::new(Sampler {
            apis: context.apis.clone(),
            node: context.node.clone(),
            leader_changes: context.leader_changes.clone(),
            started: Instant::now(),
            started_unix_ms,
            history: Arc::new(Mutex::new(History::new(started_unix_ms))),
        })
    }

    pub fn service(self: Arc<Self>, context: &Context) -> Service {
        let routes = Period::ALL.into_iter().fold(Router::new(), |routes, period| {
            let sampler = self.clone();
            routes.route(&history_path(period), get(move || sampler.serve(period)))
        });
        Service::new(routes).with_internal_loop(context, "charts", async move { self.run().await })
    }

    /// The history up to now.
    pub async fn sample(&self) -> OwnedMutexGuard<History> {
        let disk_bytes = match self.node.request(Request::Status).await {
            Ok((_, NodeResponse::Status(status))) => Some(status.disk_bytes),
            _ => None,
        };
        // The counters are read under the lock, so that readings are recorded in order.
        let mut history = self.history.clone().lock_owned().await;
        let (apis, leader_changes) = (self.apis.read(), self.leader_changes.get());
        history.record(Reading { time_ms: self.now_ms(), apis, leader_changes, disk_bytes });
        history
    }

    async fn run(&self) {
        let status = LoopStatus::periodic("charts");
        let step_ms = Period::Hour.step_ms();
        loop {
            sleep(Duration::from_millis(step_ms - self.now_ms() % step_ms)).await;
            self.sample().await;
            status.succeed();
        }
    }

    async fn serve(self: Arc<Self>, period: Period) -> Response {
        // Holding the lock limits the encoding to one thread.
        let history = self.sample().await;
        let encode = move || serde_json::to_vec(&history.report(period));
        match synod_net::blocking::run_for_client(encode).await {
            Ok(Ok(json)) => respond(StatusCode::OK, JSON, json),
            _ => text(StatusCode::INTERNAL_SERVER_ERROR, "cannot encode the history\n"),
        }
    }

    /// Unaffected by changes of the system's clock.
    fn now_ms(&self) -> u64 {
        self.started_unix_ms + self.started.elapsed().as_millis() as u64
    }
}

pub(crate) fn history_path(period: Period) -> String {
    format!("/metrics/history/{}", period.name())
}

//! Alerts: `GET /alerts`, and what drives `synod-alerts` on this node.
//! `docs/operations/alerts.md` is the manual.
//!
//! Until there is a rule it is one watch. From then on `driver.rs` runs on a thread of its own: the node's
//! loop does not wait for it, and it goes on when that loop hangs.

mod collector;
mod driver;
mod metrics;
mod peers;
mod poller;
mod post;
mod state_file;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, CACHE_CONTROL};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use futures_util::future::BoxFuture;
use synod_alerts::{ConsumerLag, Overview, Settings, keys};
use synod_api::etcd::service::Sender;
use synod_client::mirror::Mirror;
use synod_client::{ClusterClock, Embedded, NodeHandle, RequestError};
use synod_net::auth::logins::{Logins, basic};
use synod_net::auth::pages::{authorize, refusal};
use synod_net::response::{JSON, respond};
use synod_protocol::{AlertSource, Service};
use synod_state::auth::{Access, AuthRefusal, Permission};
use synod_state::kv::KeyRange;
use synod_topics::{group_permission_key, topic_permission_key};
use tokio::sync::watch;
use tokio::time::timeout;

use super::ServerContext;
use crate::peer::{Dialer, Gossip, Local};

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let logins = Logins::new(context.passwords.clone());
    let state = (context.alert_state.clone(), context.node.clone(), logins);
    let routes = Router::new().route("/alerts", get(show)).with_state(state);
    Some(Service::new(routes).with_named_task("alerts", driver::when_needed(context)))
}

/// The alerts of the cluster, as this node knows them with or without a leader. Cheap to clone. To change
/// rules there is [`synod_alerts::Alerts`].
#[derive(Clone)]
pub(crate) struct AlertState {
    /// Set by `topic_metrics.rs`; `None` while it is unknown.
    pub(super) lag: watch::Sender<Option<Arc<[ConsumerLag]>>>,
    pub(super) settings: Mirror<Settings>,
    kv: Embedded,
    has_leader: watch::Receiver<bool>,
    overview: watch::Sender<Overview>,
    clock: ClusterClock,
    local: Local,
    dialer: Dialer,
    gossip: Arc<Gossip>,
}

/// The body of `GET /alerts`. [`Overview`] is released, and cannot gain fields.
#[derive(serde::Serialize)]
struct Listing {
    #[serde(flatten)]
    overview: Overview,
    /// The rules, silences and webhook may lack acknowledged changes.
    stale: bool,
}

impl AlertState {
    /// Of this node, which so reaches its peers and is reached by them.
    pub(crate) fn new(
        node: &NodeHandle,
        has_leader: watch::Receiver<bool>,
        local: Local,
        dialer: Dialer,
        gossip: Arc<Gossip>,
    ) -> Self {
        let (kv, clock) = (Embedded::new(node.clone()), node.clock().clone());
        let settings = Mirror::start(&kv, keys::all());
        let (lag, overview) = Default::default();
        AlertState { lag, settings, kv, has_leader, overview, clock, local, dialer, gossip }
    }

    /// Whether the cluster has a rule or a webhook.
    pub(super) fn is_in_use(&self) -> bool {
        self.settings.read(|all| all.webhook().is_some() || all.rules().next().is_some())
    }

    /// All alerts and rules, for where no users are asked for.
    async fn listing(&self) -> Listing {
        let stale = !self.catch_up().await;
        let overview = self.overview.borrow().clone();
        let overview = self.settings.read(|settings| match settings.is_loaded() {
            // Who has just changed a rule sees that before the next round.
            true => overview.with(settings, self.clock.now_ms()),
            false => overview,
        });
        Listing { overview, stale }
    }

    /// Returns whether the settings now have every acknowledged change. It does not wait for an election.
    async fn catch_up(&self) -> bool {
        let has_leader = *self.has_leader.borrow();
        let caught_up = Box::pin(self.settings.catch_up(&self.kv));
        has_leader && matches!(timeout(LEADER_TIMEOUT, caught_up).await, Ok(Ok(())))
    }

    /// What the one may see on whose behalf `node` is asked: nothing without the right to read the rules, and
    /// of services, topics and consumer groups only those that it may read.
    async fn listing_for(&self, node: &NodeHandle) -> Result<Listing, RequestError> {
        let read = |range| authorize(node, Permission { access: Access::Read, range });
        read(keys::rules()).await?;
        let Listing { mut overview, stale } = self.listing().await;
        let labels = BTreeSet::from_iter(overview.alerts.iter().flat_map(|one| one.labels.clone()));
        for (label, value) in labels {
            let range = match label.as_str() {
                "service" => synod_registry::keys::of_service(&value),
                "topic" => KeyRange::one(topic_permission_key(&value)),
                "group" => KeyRange::one(group_permission_key(&value)),
                _ => continue,
            };
            match read(range).await {
                Err(RequestError::Forbidden(AuthRefusal::PermissionDenied)) => {
                    overview.alerts.retain(|alert| alert.labels.get(&label) != Some(&value));
                }
                other => other?,
            }
        }
        Ok(Listing { overview, stale })
    }
}

impl AlertSource for AlertState {
    fn visible_to<'a>(
        &'a self,
        node: &'a NodeHandle,
    ) -> BoxFuture<'a, Result<Overview, RequestError>> {
        // The console checks for a quorum itself, for the whole page.
        Box::pin(async move { self.listing_for(node).await.map(|listing| listing.overview) })
    }
}

async fn show(
    State((alert_state, node, logins)): State<(AlertState, NodeHandle, Logins)>,
    request: Parts,
) -> Response {
    let accepted = request.headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    if accepted.is_some_and(|accepted| accepted.contains("text/html")) {
        return Redirect::to("/console/alerts").into_response();
    }
    let listing = async {
        // A node that has restarted without a majority may answer nothing, not even that all are welcome.
        if request.extensions.get::<Sender>().is_none() {
            return Ok(alert_state.listing().await);
        }
        let who = logins.who(&request.extensions, basic(&request.headers)).await?;
        alert_state.listing_for(&node.on_behalf_of(who)).await
    };
    match listing.await {
        Ok(listing) => {
            let answer = respond(StatusCode::OK, JSON, json(&listing));
            ([(CACHE_CONTROL, "no-store")], answer).into_response()
        }
        Err(error) => refusal(&error),
    }
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the keys of its maps are texts or numbers")
}

/// A node may still name a leader that has lost its quorum.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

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
    settings: Mirror<Settings>,
    overview: watch::Sender<Overview>,
    clock: ClusterClock,
    local: Local,
    dialer: Dialer,
    gossip: Arc<Gossip>,
}

impl AlertState {
    /// Of this node, which so reaches its peers and is reached by them.
    pub(crate) fn new(
        node: &NodeHandle,
        local: Local,
        dialer: Dialer,
        gossip: Arc<Gossip>,
    ) -> Self {
        let settings = Mirror::start(&Embedded::new(node.clone()), keys::all());
        let (lag, overview) = Default::default();
        AlertState { lag, settings, overview, clock: node.clock().clone(), local, dialer, gossip }
    }

    /// All alerts and rules, for where no users are asked for.
    pub(crate) fn overview(&self) -> Overview {
        let overview = self.overview.borrow().clone();
        self.settings.read(|settings| match settings.is_loaded() {
            // Who has just changed a rule sees that before the next round.
            true => overview.with(settings, self.clock.now_ms()),
            false => overview,
        })
    }

    /// What the one may see on whose behalf `node` is asked: nothing without the right to read the rules, and
    /// of services, topics and consumer groups only those that it may read.
    pub(crate) async fn overview_for(&self, node: &NodeHandle) -> Result<Overview, RequestError> {
        let read = |range| authorize(node, Permission { access: Access::Read, range });
        read(keys::rules()).await?;
        let mut overview = self.overview();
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
        Ok(overview)
    }
}

impl AlertSource for AlertState {
    fn visible_to<'a>(
        &'a self,
        node: &'a NodeHandle,
    ) -> BoxFuture<'a, Result<Overview, RequestError>> {
        Box::pin(self.overview_for(node))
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
    let overview = async {
        // A node that has restarted without a majority may answer nothing, not even that all are welcome.
        if request.extensions.get::<Sender>().is_none() {
            return Ok(alert_state.overview());
        }
        let who = logins.who(&request.extensions, basic(&request.headers)).await?;
        alert_state.overview_for(&node.on_behalf_of(who)).await
    };
    match overview.await {
        Ok(overview) => {
            let answer = respond(StatusCode::OK, JSON, json(&overview));
            ([(CACHE_CONTROL, "no-store")], answer).into_response()
        }
        Err(error) => refusal(&error),
    }
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the keys of its maps are texts or numbers")
}

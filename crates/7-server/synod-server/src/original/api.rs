//! The route that promotes a copy, and what the metrics, `synod doctor` and the console say about one.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State as Shared};
use axum::http::StatusCode;
use axum::response::Response;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use serde::{Deserialize, Serialize};
use synod_alerts::doctor::Finding;
use synod_client::{Embedded, Kv};
use synod_console::widgets::Severity;
use synod_console::{Check, PageError, PageRequest, Summary, Tile};
use synod_protocol::objects::ObjectError;
use synod_protocol::outside::{GateState, OutsideGate};
use synod_protocol::{ApiGuard, Service, json_response};

use super::FINDING_FILE;
use super::decision::Decider;
use super::record::{KEY, Record, State};
use crate::methods::post;
use crate::protocols::ServerContext;

/// A POST promotes the cluster, and returns [`Promoted`].
pub const PROMOTE_PATH: &str = "/synod/v1/promote";

/// The gauge that is 1 on a copy.
pub const COPY_METRIC: &str = "synod_cluster_is_copy";

/// The result of a promotion.
#[derive(Debug, Serialize, Deserialize)]
pub struct Promoted {
    /// False if there was nothing to do.
    pub was_copy: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Promotion {
    #[serde(default)]
    force: bool,
}

pub(crate) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let decider = Arc::new(Decider {
        kv: Embedded::new(context.node.clone()),
        node: context.node_id,
        dialer: context.replacer.dialer.clone(),
        extensions: context.extensions().clone(),
        finding_file: context.folder.path().join(FINDING_FILE),
        gate: context.gate.clone(),
    });
    context.metrics.with(|all| all.register_collector(Box::new(CopyGauge(context.outside()))));
    Tile::register(context, "Restored copy", summary);
    let (mut check, kv) = (Check::new("whether this is a copy", KEY), decider.kv.clone());
    (check.is_cluster_wide, check.key_prefix) = (true, Some(KEY.into()));
    check.register(context, move || async move {
        let (_, stored) = kv.get(KEY).await?;
        Ok(Vec::from_iter(stored.and_then(|stored| finding(Record::decode(&stored.value).state))))
    });
    let routes = Router::new().route(PROMOTE_PATH, post(promote));
    let service = Service::new(routes.with_state((ApiGuard::new(context), decider.clone())));
    Some(service.with_internal_loop(context, "original", async move { decider.run().await }))
}

async fn promote(
    Shared((guard, decider)): Shared<(ApiGuard, Arc<Decider>)>,
    request: Request,
) -> Response {
    let answer = async {
        let Promotion { force } = serde_json::from_slice(&guard.admit_root(request).await?)
            .map_err(|error| ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        let Some((record, _)) = decider.read().await? else {
            return Ok(Promoted { was_copy: false });
        };
        if !force {
            let found = Box::pin(decider.find_original(&record)).await.map_err(|error| {
                ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, format!("{error}; see --force"))
            })?;
            if let Some(finding) = found {
                return Err(ObjectError::conflict(format!(
                    "the cluster was not promoted, because {finding}; stop the original first, or \
                     pass --force to let both act"
                )));
            }
        }
        decider.promote().await?;
        tracing::info!("the cluster was promoted, and is no longer a copy");
        Ok(Promoted { was_copy: true })
    };
    json_response(answer.await)
}

/// A copy that nobody has asked for is a problem, because it may be meant as the replacement.
fn finding(state: State) -> Option<Finding> {
    let (is_problem, cause) = match state {
        State::Undecided(_) => return None,
        State::Requested => (false, "it was restored with --copy".to_owned()),
        State::Found(finding) => (true, format!("it found that {finding}")),
    };
    Some(Finding {
        is_problem,
        what: format!("This cluster is a restored copy: {cause}."),
        advice: "It does not use MySQL shards or site links, and runs no webhooks, health checks, \
                 ACME orders, scheduled backups or jobs. If it is to replace the original, stop \
                 that, and run `synod promote`."
            .into(),
    })
}

async fn summary(request: &PageRequest) -> Result<Option<Summary>, PageError> {
    let is_copy = request.extension::<OutsideGate>()?.state() == GateState::Copy;
    let mut summary = Summary::new("not promoted", "touches nothing outside");
    let what =
        "This cluster is a restored copy. To have it replace its original, run `synod promote`";
    summary.report(Severity::Warn, what.into(), "/");
    Ok(is_copy.then_some(summary))
}

#[derive(Debug)]
struct CopyGauge(OutsideGate);

impl Collector for CopyGauge {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let gauge = ConstGauge::new(i64::from(self.0.state() == GateState::Copy));
        let help = "1 if the cluster is a restored copy that has not been promoted";
        gauge.encode(encoder.encode_descriptor(COPY_METRIC, help, None, gauge.metric_type())?)
    }
}

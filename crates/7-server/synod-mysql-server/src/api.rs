//! The JSON routes on the client port that `synod sql` calls.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, post};
use serde::{Deserialize, Serialize};
use synod_mysql_wire::SqlError;
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;
use synod_protocol::sql::ACCESS_KEY;
use synod_sql::{Context, ShardId, TextKeys};

use crate::change::{Change, PlanRequest, check_has_shards};
use crate::server::SqlServer;

/// A GET returns the status, and a POST applies a [`Change`].
pub const API_PATH: &str = "/synod/v1/sql";

/// A POST of a statement's text returns its [`Explanation`].
pub const EXPLAIN_PATH: &str = "/synod/v1/sql/explain";

/// A GET returns this node's [`Traffic`](synod_sql::Traffic).
pub const TRAFFIC_PATH: &str = "/synod/v1/sql/traffic";

/// A POST of a [`PlanRequest`] returns a [`Proposal`](synod_sql::Proposal).
pub const PLAN_PATH: &str = "/synod/v1/sql/plan";

/// The traffic of 30 nodes whose logs are full.
const MAX_PLAN_BYTES: usize = 64 << 20;

/// How a statement would run.
#[derive(Debug, Serialize, Deserialize)]
pub struct Explanation {
    pub plan: String,
}

pub(crate) fn routes(server: Arc<SqlServer>) -> Router {
    let routes = Router::new().route(API_PATH, get(status).post(change));
    let routes = routes.route(TRAFFIC_PATH, get(traffic)).route(PLAN_PATH, post(plan));
    routes.route(EXPLAIN_PATH, post(explain)).with_state(server)
}

async fn status(State(server): State<Arc<SqlServer>>, request: Request) -> Response {
    let answer = async {
        server.guard.admit_reader(request, ACCESS_KEY).await?;
        server.full_status().await
    };
    json_response(answer.await)
}

async fn explain(State(server): State<Arc<SqlServer>>, request: Request) -> Response {
    let answer = async {
        let sql = server.guard.admit_reader(request, ACCESS_KEY).await?;
        let catalog = server.cluster.store.refresh().await.map_err(unavailable)?;
        check_has_shards(&catalog).map_err(rejected)?;
        let keys = TextKeys::default();
        let context = Context { text_keys: Some(&keys), ..Context::new(&catalog) };
        loop {
            let plan = synod_sql::explain(&sql, context);
            if !keys.has_missing() {
                return Ok(Explanation { plan: plan.map_err(rejected)? });
            }
            server.outside.admit().await?;
            let mut primary =
                server.cluster.connect(ShardId::PRIMARY).await.map_err(unavailable)?;
            primary.weigh(&keys).await.map_err(unavailable)?;
        }
    };
    json_response(answer.await)
}

/// The examples have the values of all users.
async fn traffic(State(server): State<Arc<SqlServer>>, request: Request) -> Response {
    let admitted = server.guard.admit_root(request).await;
    json_response(admitted.map(|_| synod_base::lock(&server.router.traffic).traffic()))
}

async fn plan(State(server): State<Arc<SqlServer>>, request: Request) -> Response {
    let answer = async {
        // The guard reads only small bodies, and copies them to the audit log.
        let (head, body) = request.into_parts();
        server.guard.admit_root(Request::from_parts(head, Body::from("{}"))).await?;
        let body = to_bytes(body, MAX_PLAN_BYTES)
            .await
            .map_err(|error| ObjectError::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))?;
        let request: PlanRequest = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        server.outside.admit().await?;
        let (cluster, max_bytes) = (server.cluster.clone(), server.router.max_gather_bytes);
        cluster.store.refresh().await.map_err(unavailable)?;
        let made =
            server.on_job_thread(async move { request.answer(&cluster, max_bytes).await }).await;
        made.map_err(|error| {
            ObjectError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
        })?
        .map_err(rejected)
    };
    json_response(answer.await)
}

async fn change(State(server): State<Arc<SqlServer>>, request: Request) -> Response {
    let answer = async {
        let body = server.guard.admit_root(request).await?;
        let change: Change = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        server.outside.admit().await?;
        let cluster = server.cluster.clone();
        cluster.store.refresh().await.map_err(unavailable)?;
        match server.on_job_thread(async move { change.apply(&cluster).await }).await {
            Ok(changed) => changed.map_err(rejected),
            Err(error) => {
                Err(ObjectError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
            }
        }
    };
    answer.await.map_or_else(ObjectError::into_partial_response, |done| json_response(Ok(done)))
}

/// Nothing has changed, and another node may succeed.
pub(crate) fn unavailable(error: SqlError) -> ObjectError {
    ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, error.message)
}

fn rejected(error: SqlError) -> ObjectError {
    ObjectError::conflict(error.message)
}

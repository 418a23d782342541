//! `/synod/v1/redis`: a GET lists the durability of the shared Redis and of each team's, and a POST sets one.
//! `synod doctor` names those that commit asynchronously.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::routing::get;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_base::FormatVersion;
use synod_console::{Check, CheckFinding};
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Context, json_response};
use synod_redis::{InspectError, Inspector};
use synod_tables::{Router, TableError, TeamState};

struct DurabilityApi {
    guard: ApiGuard,
    router: Router,
    inspector: Arc<Inspector>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Keyspace {
    /// `None` for the shared Redis.
    team: Option<String>,
    durability: Durability,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Durability {
    Sync,
    Async,
}

/// Also registers the check.
pub(crate) fn routes(context: &Context, inspector: Arc<Inspector>) -> axum::Router {
    let (guard, router) = (ApiGuard::new(context), context.tables.clone());
    let api = Arc::new(DurabilityApi { guard, router, inspector });
    let mut check = Check::new("the durability of Redis keys", READ_KEY);
    (check.key_prefix, check.is_cluster_wide) = (Some("synod/tables/redis".into()), true);
    let checked = api.clone();
    check.register(context, move || async move {
        Ok(checked.keyspaces().await?.iter().filter_map(finding).collect())
    });
    let list = |api: State<Arc<DurabilityApi>>, request: Request| async move {
        json_response(api.list(request).await)
    };
    let change = |api: State<Arc<DurabilityApi>>, request: Request| async move {
        json_response(api.change(request).await)
    };
    axum::Router::new().route("/synod/v1/redis", get(list).post(change)).with_state(api)
}

impl DurabilityApi {
    async fn list(&self, request: Request) -> Result<Value, ObjectError> {
        self.guard.admit_reader(request, READ_KEY).await?;
        Ok(json!({ "keyspaces": self.keyspaces().await? }))
    }

    async fn change(&self, request: Request) -> Result<Value, ObjectError> {
        let body = self.guard.admit_root(request).await?;
        let Keyspace { team, durability } = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        let is_async = durability == Durability::Async;
        if is_async {
            let format = self.router.require_format(FormatVersion::V6, "asynchronous commit");
            format.await.map_err(from_table_error)?;
        }
        if let Some(name) = &team
            && !self.teams().await?.contains(name)
        {
            return Err(ObjectError::new(StatusCode::NOT_FOUND, format!("team {name} not found")));
        }
        self.inspector_of(team.as_deref()).await?.set_async(is_async).await.map_err(unavailable)?;
        Ok(json!({}))
    }

    async fn keyspaces(&self) -> Result<Vec<Keyspace>, ObjectError> {
        let teams = [None].into_iter().chain(self.teams().await?.into_iter().map(Some));
        let read = |team: Option<String>| async move {
            let is_async = self.inspector_of(team.as_deref()).await?.is_async().await;
            let is_async = is_async.map_err(unavailable)?;
            Ok(Keyspace {
                team,
                durability: if is_async { Durability::Async } else { Durability::Sync },
            })
        };
        stream::iter(teams).map(read).buffered(CONCURRENT_READS).try_collect().await
    }

    async fn teams(&self) -> Result<Vec<String>, ObjectError> {
        let mut teams = self.router.teams().await.map_err(from_table_error)?;
        teams.retain(|_, team| team.state == TeamState::Active);
        Ok(teams.into_keys().collect())
    }

    async fn inspector_of(&self, team: Option<&str>) -> Result<Arc<Inspector>, ObjectError> {
        match team {
            Some(name) => self.inspector.of_team(name).await.map(Arc::new).map_err(unavailable),
            None => Ok(self.inspector.clone()),
        }
    }
}

fn finding(keyspace: &Keyspace) -> Option<CheckFinding> {
    let (subject, flag) = match &keyspace.team {
        Some(team) => (format!("The Redis of team {team}"), format!(" --team {team}")),
        None => ("Redis".into(), String::new()),
    };
    (keyspace.durability == Durability::Async).then(|| CheckFinding {
        is_problem: false,
        what: format!(
            "{subject} commits asynchronously, so a failure can lose a second of its writes."
        ),
        advice: format!(
            "`synod redis durability sync{flag}` makes every reply wait for its commit."
        ),
    })
}

fn from_table_error(error: TableError) -> ObjectError {
    match error {
        TableError::Invalid(why) => ObjectError::conflict(why),
        other => ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, other.to_string()),
    }
}

/// The change is safe to repeat, so an unknown outcome counts as unavailable too.
fn unavailable(error: InspectError) -> ObjectError {
    ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

const READ_KEY: &str = "synod/redis/";
const CONCURRENT_READS: usize = 16;

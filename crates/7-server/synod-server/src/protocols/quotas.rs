//! `/synod/v1/quotas`: a GET lists the sizes and quotas of topics, tables, top-level directories and teams,
//! and a POST sets or removes a quota.

use std::cmp::Reverse;
use std::io;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_client::{Consistency, NodeHandle};
use synod_file_service::FileService;
use synod_net::auth::AuthSnapshot;
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Context, Protocol, Service, Sockets, json_response};
use synod_state::auth::{Access, AuthQuestion, Permission};
use synod_state::kv::KeyRange;
use synod_tables::{QuotaTarget, Router, TableError};
use tokio::sync::watch;

use crate::methods::{get, post};

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

struct QuotaApi {
    guard: ApiGuard,
    router: Router,
    files: FileService,
    node: NodeHandle,
    users: watch::Receiver<AuthSnapshot>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    kind: Kind,
    name: String,
    /// Required, so that only an explicit `null` removes a quota.
    #[serde(deserialize_with = "Option::deserialize")]
    quota_bytes: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Topic,
    Table,
    Directory,
    Team,
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let (router, files) = (context.tables.clone(), context.extensions().get()?);
    let (node, users) = (context.node.clone(), context.users.clone());
    let api = Arc::new(QuotaApi { guard: ApiGuard::new(context), router, files, node, users });
    let list = |api: State<Arc<QuotaApi>>, request: Request| async move {
        json_response(api.list(request).await)
    };
    let set = |api: State<Arc<QuotaApi>>, request: Request| async move {
        json_response(api.set(request).await)
    };
    let routes = axum::Router::new().route("/synod/v1/quotas", get(list).merge(post(set)));
    Ok(Service::new(routes.with_state(api)))
}

impl QuotaApi {
    async fn list(&self, request: Request) -> Result<Value, ObjectError> {
        let (who, _) = self.guard.identify(request).await?;
        let names = Permission { access: Access::Read, range: KeyRange::prefix("synod/") };
        let admitted =
            self.node.on_behalf_of(who.clone()).authorize(AuthQuestion::IsPermitted(names)).await;
        let only_team = match admitted {
            Ok(()) => None,
            Err(refusal) => Some(self.users.borrow().team_of(&who).ok_or(refusal)?.to_owned()),
        };
        let quotas = self.router.quotas().await.map_err(failed)?;
        let mut sizes = self.router.sizes().await.map_err(failed)?;
        let mut directories = Vec::new();
        for target in quotas.keys() {
            sizes.entry(target.clone()).or_default();
            if let QuotaTarget::Directory(name) = target {
                directories.push(name.clone());
            }
        }
        let teams =
            self.router.survey_teams(Consistency::Serializable).await.map_err(failed)?.teams;
        sizes.extend(
            teams.into_iter().map(|team| (QuotaTarget::Team(team.name), team.usage.bytes())),
        );
        let directories = self.files.directory_sizes(directories).await.map_err(|error| {
            let why = format!("cannot read the sizes of directories: {error}");
            ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, why)
        })?;
        sizes.extend(
            directories.into_iter().map(|(name, bytes)| (QuotaTarget::Directory(name), bytes)),
        );
        let mut sizes = Vec::from_iter(sizes);
        sizes.retain(|(target, _)| only_team.is_none() || target.owner() == only_team.as_deref());
        sizes.sort_by_key(|(_, bytes)| Reverse(*bytes));
        let usage = sizes.iter().map(|(target, bytes)| {
            let ((kind, name), quota) = (target.kind_and_name(), quotas.get(target));
            json!({ "kind": kind, "name": name, "used_bytes": bytes, "quota_bytes": quota })
        });
        Ok(json!({ "usage": Vec::from_iter(usage) }))
    }

    async fn set(&self, request: Request) -> Result<Value, ObjectError> {
        let body = self.guard.admit(request, AuthQuestion::IsRoot).await?;
        let Change { kind, name, quota_bytes } = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        let target = match kind {
            Kind::Topic => QuotaTarget::Topic(name),
            Kind::Table => QuotaTarget::Table(name),
            Kind::Directory => QuotaTarget::Directory(name.trim_matches('/').into()),
            Kind::Team => QuotaTarget::Team(name),
        };
        match self.router.set_quota(&target, quota_bytes).await {
            Err(TableError::NoSuchTable(_)) => {
                Err(ObjectError::new(StatusCode::NOT_FOUND, format!("{target} does not exist")))
            }
            result => result.map(|()| json!({})).map_err(failed),
        }
    }
}

pub(super) fn failed(error: TableError) -> ObjectError {
    let status = match error {
        TableError::Invalid(_) => StatusCode::BAD_REQUEST,
        TableError::NoSuchTable(_) => StatusCode::NOT_FOUND,
        TableError::NoRoom => StatusCode::INSUFFICIENT_STORAGE,
        TableError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    ObjectError::new(status, error.to_string())
}

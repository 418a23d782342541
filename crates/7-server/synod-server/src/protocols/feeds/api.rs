//! The JSON routes that `synod feeds` calls. Only root changes feeds, because a feed shows its source to
//! the readers of its topic.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_feeds::{FEEDS_PATH, Relay};
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Context, json_response};
use synod_tables::{FeedSettings, FeedSource, Router, ValueFormat};

use super::ACCESS_KEY;
use crate::methods::{get, post};
use crate::protocols::quotas::failed;

struct FeedApi {
    guard: ApiGuard,
    router: Router,
    relay: Arc<Relay>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Change {
    Create {
        name: String,
        table: Option<String>,
        prefix: Option<String>,
        topic: String,
        format: Option<String>,
        #[serde(default)]
        tombstones: bool,
        #[serde(default)]
        schema: bool,
    },
    Delete {
        name: String,
    },
}

pub(super) fn routes(context: &Context, relay: Arc<Relay>) -> axum::Router {
    let api = FeedApi { guard: ApiGuard::new(context), router: context.tables.clone(), relay };
    let change = |api: State<Arc<FeedApi>>, request: Request| async move {
        json_response(api.change(request).await)
    };
    axum::Router::new()
        .route(FEEDS_PATH, get(list).merge(post(change)))
        .route(&format!("{FEEDS_PATH}/{{name}}"), get(list))
        .with_state(Arc::new(api))
}

async fn list(api: State<Arc<FeedApi>>, name: Option<Path<String>>, request: Request) -> Response {
    let answer = async {
        api.guard.admit_reader(request, ACCESS_KEY).await?;
        let name = name.as_ref().map(|name| name.as_str());
        let feeds = api.relay.describe_feeds(name).await.map_err(failed)?;
        Ok(json!({ "feeds": feeds }))
    };
    json_response(answer.await)
}

impl FeedApi {
    async fn change(&self, request: Request) -> Result<Value, ObjectError> {
        let invalid = |why: &str| ObjectError::new(StatusCode::BAD_REQUEST, why);
        let body = self.guard.admit_root(request).await?;
        match serde_json::from_slice(&body).map_err(|error| invalid(&error.to_string()))? {
            Change::Create { name, table, prefix, topic, format, tombstones, schema } => {
                let source = match (table, prefix) {
                    (Some(table), None) => FeedSource::Table(table),
                    (None, Some(prefix)) => FeedSource::Prefix(prefix),
                    _ => return Err(invalid("a feed needs either a table or a prefix")),
                };
                let format = match format.as_deref() {
                    None | Some("json") => ValueFormat::Json,
                    Some("text") => ValueFormat::Text,
                    Some("base64") => ValueFormat::Base64,
                    Some(_) => return Err(invalid("the format must be json, text or base64")),
                };
                let settings = FeedSettings {
                    source,
                    topic,
                    format,
                    has_tombstones: tombstones,
                    has_schema: schema,
                };
                self.relay.create_feed(&name, &settings).await.map_err(failed)?;
            }
            Change::Delete { name } => {
                if self.router.delete_feed(&name).await.map_err(failed)?.is_none() {
                    let why = format!("feed {name:?} does not exist");
                    return Err(ObjectError::new(StatusCode::NOT_FOUND, why));
                }
            }
        }
        Ok(json!({}))
    }
}

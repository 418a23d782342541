//! Tables as JSON over plain HTTP. `docs/reference/http.md` describes the requests and responses.

mod catalog;
mod encoding;
mod indexes;
mod rows;
mod scan_parameters;
mod txn;
mod workflows;

use std::sync::Arc;

use axum::Router;
use axum::extract::{FromRequest, FromRequestParts, Path, Request};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use synod_api::etcd::service::Sender;
use synod_net::auth::logins::basic;
use synod_node::Identity;
use synod_tables::{Ask, Key, Reply};

use super::{TableApi, permissions};
use crate::methods::{delete, get, patch, post, put};
use crate::protocols::http_api::{Answer, ApiError, Format, Traceparent, read_body, to_response};

pub(super) fn routes() -> Router<Arc<TableApi>> {
    let table = get(catalog::describe)
        .merge(put(catalog::create))
        .merge(patch(catalog::alter))
        .merge(delete(catalog::remove));
    let row = get(rows::get).merge(put(rows::put)).merge(delete(rows::delete));
    let index = get(indexes::describe).merge(put(indexes::create)).merge(delete(indexes::remove));
    Router::new()
        .route("/synod/v1/tables", get(catalog::list))
        .route("/synod/v1/tables/{table}", table)
        .route("/synod/v1/tables/{table}/split", post(catalog::split))
        .route("/synod/v1/tables/{table}/merge", post(catalog::merge))
        .route("/synod/v1/tables/{table}/locate/{*key}", get(catalog::locate))
        .route("/synod/v1/tables/{table}/rows", get(rows::scan))
        .route("/synod/v1/tables/{table}/rows/{*key}", row)
        .route("/synod/v1/tables/{table}/indexes", get(indexes::list))
        .route("/synod/v1/tables/{table}/indexes/{index}", index)
        .route("/synod/v1/tables/{table}/indexes/{index}/rows", get(indexes::scan))
        .route("/synod/v1/tables/{table}/txn", post(txn::transact))
        .route("/synod/v1/txn", post(txn::transact))
        .route("/synod/v1/workflows/{queue}", get(workflows::list).merge(post(workflows::start)))
        .route("/synod/v1/workflows/{queue}/{id}", get(workflows::describe))
        .route("/synod/v1/workflows/{queue}/{id}/result", post(workflows::result))
        .route("/synod/v1/workflows/{queue}/{id}/signal", post(workflows::signal))
        .route("/synod/v1/workflows/{queue}/{id}/cancel", post(workflows::cancel))
        .route("/synod/v1/workflows/{queue}/{id}/retry", post(workflows::retry))
        .route("/synod/v1/workflows/{queue}/{id}/resume", post(workflows::resume))
        .route("/synod/v1/workflows/{queue}/{id}/step", post(workflows::step))
        .route("/synod/v1/workflows/{queue}/{id}/wait", post(workflows::wait))
        .route("/synod/v1/workflows/{queue}/{id}/child", post(workflows::child))
        .route("/synod/v1/workflows/{queue}/{id}/end", post(workflows::end))
}

/// A request with its body; an empty one says nothing, as `{}` does.
struct ParsedRequest<B = Nothing>(Call, B);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

/// Who asks, and about what.
struct Call {
    api: Arc<TableApi>,
    who: Option<Identity>,
    table: String,
    key: Key,
    index: String,
    format: Format,
    trace: Option<Traceparent>,
}

/// Those of the path; not every route has all.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Names {
    table: String,
    key: String,
    index: String,
}

impl<B: DeserializeOwned> FromRequest<Arc<TableApi>> for ParsedRequest<B> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Arc<TableApi>) -> Result<Self, ApiError> {
        let (mut parts, body) = request.into_parts();
        let who = api.logins.who(&parts.extensions, basic(&parts.headers)).await?;
        let who = permissions::caller(parts.extensions.get::<Sender>().map(|_| Sender(Ok(who))))?;
        let names = Path::<Names>::from_request_parts(&mut parts, &()).await;
        let Path(Names { table, key, index }) = names.map_err(ApiError::invalid)?;
        let (format, trace) = (Format::of(&parts.uri)?, Traceparent::of(&parts.headers));
        let body = read_body(body, MAX_BODY_BYTES, format).await?;
        let body = serde_json::from_slice(&body).map_err(ApiError::invalid)?;
        Ok(ParsedRequest(
            Call { api: api.clone(), who, table, key: key.into(), index, format, trace },
            body,
        ))
    }
}

impl Call {
    /// The tables, if the caller may ask this of them.
    async fn allowed(&self, ask: &Ask) -> Result<&super::MeteredRouter, ApiError> {
        self.api.authorize(self.who.as_ref(), ask).await?;
        Ok(&self.api.router)
    }

    async fn ask(&self, ask: Ask) -> Result<Reply, ApiError> {
        self.allowed(&ask).await?;
        Ok(self.api.ask_as(self.who.as_ref(), ask).await?)
    }
}

/// The largest transaction fits in Base64.
const MAX_BODY_BYTES: usize = 5 * 1024 * 1024;

//! The method that the SDK calls. Its messages are the `Wire` bytes of an `Ask` and of its result.
//!
//! Only a rejected sender gets a gRPC error status, with etcd's message, so that clients know to log in
//! again.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use synod_api::etcd::Rejection;
use synod_api::etcd::service::is_grpc;
use synod_base::Wire;
use synod_net::grpc_frames::{read_message, respond_with};
use synod_net::response::text;
use synod_node::RequestError;
use synod_tables::{Ask, MAX_ASK_BYTES, Reply, TableError};
use tonic::Status;

use super::{TableApi, permissions};

pub(super) async fn answer(State(api): State<Arc<TableApi>>, request: Request) -> Response {
    if !is_grpc(request.headers()) {
        return text(StatusCode::NOT_FOUND, "404 page not found\n");
    }
    match ask(&api, request).await {
        Ok(result) => to_response(&result),
        Err(error @ RequestError::Forbidden(_)) => Status::from(Rejection::from(error)).into_http(),
        Err(error) => to_response(&Err(TableError::Unavailable(error.to_string()))),
    }
}

async fn ask(
    api: &TableApi,
    mut request: Request,
) -> Result<Result<Reply, TableError>, RequestError> {
    let who = permissions::caller(request.extensions_mut().remove())?;
    let Some(ask) = read_message::<Ask>(request.into_body(), MAX_ASK_BYTES).await else {
        let why =
            format!("the request is malformed, unsupported, or larger than {MAX_ASK_BYTES} bytes");
        return Ok(Err(TableError::Invalid(why)));
    };
    if let Ask::Workflow { queue, call, effects } = &ask {
        let Ok(call) = serde_json::from_str(call) else {
            return Ok(Err(TableError::Invalid("the call is malformed or unsupported".into())));
        };
        let reply = api.call_workflows(who.as_ref(), queue, &call, effects).await?;
        return Ok(reply.map(|reply| Reply::Workflow(serde_json::json!(reply).to_string())));
    }
    if let Ask::Commit(txn) = &ask {
        if let Err(invalid) = api.authorize_transaction(who.as_ref(), txn).await? {
            return Ok(Err(invalid));
        }
    } else if !api.may_restore_topic(who.as_ref(), &ask) {
        api.authorize(who.as_ref(), &ask).await?;
    }
    Ok(api.ask_as(who.as_ref(), ask).await)
}

fn to_response(result: &Result<Reply, TableError>) -> Response {
    respond_with(futures_util::stream::iter([result.to_bytes()]))
}

//! The HTTP handler that generates IDs.

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use synod_protocol::json_response;
use synod_protocol::objects::IdKind;

use super::{CoordinationApi, ParsedRequest};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Wish {
    kind: IdKind,
    count: usize,
}

impl Default for Wish {
    fn default() -> Self {
        Wish { kind: IdKind::default(), count: 1 }
    }
}

pub(super) async fn next(State(api): State<CoordinationApi>, request: Request) -> Response {
    let ids = async {
        let parsed: ParsedRequest<Wish> = api.read(request).await?;
        let Wish { kind, count } = parsed.body;
        let ids = api.objects.ids.generate(kind, count).await?;
        // 64 bits are more than JavaScript's numbers have.
        Ok(json!({ "ids": ids }))
    };
    json_response(ids.await)
}

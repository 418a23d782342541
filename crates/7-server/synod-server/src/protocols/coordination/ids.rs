//! Ids. This node has a machine number for each kind, once somebody asks.

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use synod_protocol::objects::IdKind;

use super::{Asked, Door, say};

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

pub(super) async fn next(State(door): State<Door>, request: Request) -> Response {
    let ids = async {
        let asked: Asked<Wish> = door.read(request).await?;
        let Wish { kind, count } = asked.body;
        let ids = door.objects.ids.generate(kind, count).await?;
        // 64 bits are more than JavaScript's numbers have.
        Ok(json!({ "ids": ids }))
    };
    say(ids.await)
}

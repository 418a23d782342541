//! Ids. This node has a machine number for each kind, once somebody asks.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use synod_client::ids::{IdError, IdSettings, IdSource, Layout, Uuids};
use synod_client::{Embedded, NodeHandle};
use tokio::sync::OnceCell;

use super::refused::Refused;
use super::{Asked, Door, say};

/// Where this node's ids come from.
#[derive(Clone)]
pub(in crate::faces) struct Sources(Arc<Inner>);

struct Inner {
    /// The node itself: who may ask for an id needs no rights to the records of machine numbers.
    kv: Embedded,
    sonyflake: OnceCell<IdSource<Embedded>>,
    snowflake: OnceCell<IdSource<Embedded>>,
    uuids: Uuids,
}

impl Sources {
    pub(super) fn new(node: NodeHandle) -> Self {
        let (sonyflake, snowflake) = (OnceCell::new(), OnceCell::new());
        let kv = Embedded::new(node);
        Sources(Arc::new(Inner { kv, sonyflake, snowflake, uuids: Uuids::default() }))
    }
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::faces) enum Kind {
    #[default]
    Sonyflake,
    Snowflake,
    Uuid,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Wish {
    kind: Kind,
    count: usize,
}

impl Default for Wish {
    fn default() -> Self {
        Wish { kind: Kind::default(), count: 1 }
    }
}

pub(super) async fn next(State(door): State<Door>, request: Request) -> Response {
    let ids = async {
        let asked: Asked<Wish> = door.read(request).await?;
        let Wish { kind, count } = asked.body;
        let ids = door.objects.ids.several(kind, count).await?;
        // 64 bits are more than JavaScript's numbers have.
        Ok(json!({ "ids": ids }))
    };
    say(ids.await)
}

impl Sources {
    pub(in crate::faces) async fn several(
        &self,
        kind: Kind,
        count: usize,
    ) -> Result<Vec<String>, Refused> {
        if count > MOST {
            let reason = format!("the count exceeds the limit of {MOST} IDs per request");
            return Err(Refused::new(StatusCode::BAD_REQUEST, reason));
        }
        let mut ids = Vec::with_capacity(count);
        for _ in 0..count {
            ids.push(self.next(kind).await?);
        }
        Ok(ids)
    }

    async fn next(&self, kind: Kind) -> Result<String, IdError> {
        let Inner { kv, sonyflake, snowflake, uuids } = &*self.0;
        let (source, layout, key) = match kind {
            Kind::Sonyflake => (sonyflake, Layout::SONYFLAKE, "synod/ids/sonyflake"),
            Kind::Snowflake => (snowflake, Layout::SNOWFLAKE, "synod/ids/snowflake"),
            Kind::Uuid => return uuids.next().ok_or(IdError::Clock),
        };
        let settings = IdSettings { layout, ..IdSettings::default() };
        let source = source.get_or_try_init(|| IdSource::open(kv, key, settings)).await?;
        source.next().await.map(|id| id.to_string())
    }
}

const MOST: usize = 10_000;

//! ID generators. The node acquires a machine number for a kind of ID on its first use.

use std::sync::Arc;

use axum::http::StatusCode;
use serde::Deserialize;
use synod_client::ids::{IdError, IdSettings, IdSource, Layout, Uuids};
use synod_client::{Embedded, NodeHandle};
use tokio::sync::OnceCell;

use super::ObjectError;

/// Where this node's ids come from.
#[derive(Clone)]
pub struct IdGenerators(Arc<Generators>);

struct Generators {
    /// The node itself: who may ask for an id needs no rights to the records of machine numbers.
    kv: Embedded,
    sonyflake: OnceCell<IdSource<Embedded>>,
    snowflake: OnceCell<IdSource<Embedded>>,
    uuids: Uuids,
    /// Until the node has compared its clock.
    early_uuids: Uuids,
}

impl IdGenerators {
    pub(super) fn new(node: NodeHandle) -> Self {
        let (sonyflake, snowflake) = (OnceCell::new(), OnceCell::new());
        let kv = Embedded::new(node);
        IdGenerators(Arc::new(Generators {
            kv,
            sonyflake,
            snowflake,
            uuids: Uuids::default(),
            early_uuids: Uuids::default(),
        }))
    }
}

/// The format of an ID.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IdKind {
    #[default]
    Sonyflake,
    Snowflake,
    Uuid,
}

impl IdGenerators {
    /// Generates `count` IDs, at most 10,000.
    pub async fn generate(&self, kind: IdKind, count: usize) -> Result<Vec<String>, ObjectError> {
        if count > MAX_IDS_PER_REQUEST {
            let reason =
                format!("the count exceeds the limit of {MAX_IDS_PER_REQUEST} IDs per request");
            return Err(ObjectError::new(StatusCode::BAD_REQUEST, reason));
        }
        let mut ids = Vec::with_capacity(count);
        for _ in 0..count {
            ids.push(self.next(kind).await?);
        }
        Ok(ids)
    }

    async fn next(&self, kind: IdKind) -> Result<String, IdError> {
        let Generators { kv, sonyflake, snowflake, uuids, early_uuids } = &*self.0;
        let clock = kv.node().clock().clone();
        let (source, layout, key) = match kind {
            IdKind::Sonyflake => (sonyflake, Layout::SONYFLAKE, "synod/ids/sonyflake"),
            IdKind::Snowflake => (snowflake, Layout::SNOWFLAKE, "synod/ids/snowflake"),
            IdKind::Uuid => {
                // UUIDs need no majority, but an unchecked clock must not advance the shared sequence.
                let uuid = match clock.get() {
                    Some(now) => uuids.next_at(now.as_millis() as u64),
                    None => early_uuids.next(),
                };
                return uuid.ok_or(IdError::Clock);
            }
        };
        clock.wait().await?;
        let clock = Arc::new(move || clock.now_ms());
        let settings = IdSettings { layout, clock, ..IdSettings::default() };
        let source = source.get_or_try_init(|| IdSource::open(kv, key, settings)).await?;
        source.next().await.map(|id| id.to_string())
    }
}

const MAX_IDS_PER_REQUEST: usize = 10_000;

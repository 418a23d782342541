//! The record that commits a transaction. There is none for a rollback (presumed abort).

use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_request::kv::{CompareTarget, TxnRequest};
use synod_sql::{Changes, ShardId};

use crate::keys;
use crate::requests::{equals, get, json, put};

/// Its existence is the decision. The fields say when it can be deleted, and which reads it concerns.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Decision {
    pub(crate) shards: Vec<ShardId>,
    /// Tells a shard that was removed from one that the reader has yet to learn of.
    pub(crate) catalog_version: u64,
    /// Absent if they are unknown, as in releases up to 9d10359.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) changes: Option<Changes>,
}

impl Decision {
    /// Writes the decision if the router still has this incarnation, and otherwise reads it.
    pub(crate) fn request(&self, id: &str, router_id: u64, incarnation: Revision) -> TxnRequest {
        TxnRequest {
            compare: vec![equals(keys::router(router_id), CompareTarget::Create(incarnation))],
            success: vec![put(keys::decision(id), json(self))],
            failure: vec![get(keys::decision(id))],
        }
    }
}

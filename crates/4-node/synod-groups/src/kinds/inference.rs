//! Infers the kind of a group that format version 2 stored, created or sent. That version recorded no kind.
//!
//! Such a group holds rows or Redis keys. Both start with the same `Own` commands, so the kind is unknown
//! while the group is empty. It runs as a rows partition until its state, an entry or a call reveals it.

use bytes::Bytes;
use synod_base::{Decoder, Wire};
use synod_keyspace::Cells;
use synod_request::groups::{LeaderCall, PartitionKind};
use synod_request::rows::{Command, Timed};
use synod_storage::engine::{Engine, EngineError};

use super::{redis, rows};
use crate::partition::Kind;

pub(crate) const WHILE_UNKNOWN: Kind = rows::KIND;

/// Whether a node of format version 2 can host a group of this kind.
pub(crate) fn is_inferable(kind: Option<PartitionKind>) -> bool {
    matches!(kind, None | Some(PartitionKind::ROWS | PartitionKind::REDIS))
}

/// The absence of Redis's head cell proves nothing: cells are flushed late and not atomically.
pub(crate) fn from_state(engine: &dyn Engine) -> Result<Option<Kind>, EngineError> {
    Ok(Cells::are_in(engine)?.then_some(redis::KIND))
}

pub(crate) fn from_entry(payload: &Bytes) -> Option<Kind> {
    if Cells::takes(payload) {
        return Some(redis::KIND);
    }
    match Timed::<Command>::take(&mut Decoder::new(payload.clone())).map(|timed| timed.request) {
        Ok(Command::Own(_)) | Err(_) => None,
        Ok(_) => Some(rows::KIND),
    }
}

pub(crate) fn from_call(call: &LeaderCall) -> Option<Kind> {
    matches!(call, LeaderCall::Execute(_)).then_some(redis::KIND)
}

//! What a range answers with, as far as the index tells: how many keys there are, how long the answer will
//! be, and where its values stand. Values are read afterwards, here or on another thread.
//!
//! As in etcd, `count` is the number of keys in the range whatever the limit and the revision filters;
//! filters come before sorting, sorting before the limit, and a limit without a sort order takes the
//! first keys even if a sort target is named.

use bytes::Bytes;
use synod_base::Revision;
use synod_storage::engine::EngineError;

use super::index::{EventRef, KeyHistory};
use super::index_key::IndexKey;
use super::record::EventId;
use super::{KeyValue, RangeRequest, RangeResult, SortOrder, SortTarget};

/// The keys of a range that an answer is made of, or chosen from.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// Keys in the range.
    pub found: u64,
    /// The number of selected keys.
    pub keys: u64,
    /// Their encoded size in a range response.
    pub listed_bytes: u64,
    /// The puts that made them; empty if they are only measured.
    pub puts: Vec<Selected>,
}

/// A key as it was put.
#[derive(Debug)]
pub(super) enum Selected {
    /// Needs no further read.
    Known(Box<KeyValue>),
    /// Where to read it.
    Stored(EventId),
}

impl Selection {
    /// Looks at the next key of the range.
    pub fn visit(
        &mut self,
        request: &RangeRequest,
        (key, history): (&IndexKey, &KeyHistory),
        at: Revision,
        is_measured_only: bool,
    ) {
        let Some(put) = history.put_at(at) else { return };
        self.found += 1;
        if request.count_only || self.keys >= fetch_limit(request) {
            return;
        }
        self.keys += 1;
        self.listed_bytes += put.listed_bytes(key, request.keys_only);
        if !is_measured_only {
            self.puts.push(select(request, key, history, put));
        }
    }

    /// Whether keys were left out for the limit, where that is known before they are sorted.
    pub fn has_more(&self, request: &RangeRequest) -> bool {
        !request.count_only && is_plain(request) && self.found > self.keys
    }

    /// Makes the answer: reads the values, then filters, sorts and cuts.
    pub fn load(
        self,
        request: &RangeRequest,
        mut load: impl FnMut(EventId) -> Result<KeyValue, EngineError>,
    ) -> Result<RangeResult, EngineError> {
        let mut more = self.has_more(request);
        let mut kvs = Vec::with_capacity(self.puts.len());
        for put in self.puts {
            let mut kv = match put {
                Selected::Known(kv) => *kv,
                Selected::Stored(id) => load(id)?,
            };
            if !passes_filters(request, &kv) {
                continue;
            }
            if request.keys_only && request.sort_target != SortTarget::Value {
                kv.value.clear();
            }
            kvs.push(kv);
        }
        sort(request, &mut kvs);
        if let Some(limit) = limit(request) {
            more |= kvs.len() > limit;
            kvs.truncate(limit);
        }
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        Ok(RangeResult { kvs, more, count: self.found as i64 })
    }
}

/// One key; from the index alone if it is the newest and its value is not needed.
fn select(request: &RangeRequest, key: &IndexKey, history: &KeyHistory, put: EventRef) -> Selected {
    match history.live() {
        Some(live)
            if request.keys_only
                && request.sort_target != SortTarget::Value
                && history.newest().id == put.id =>
        {
            Selected::Known(Box::new(KeyValue {
                key: key.to_bytes(),
                create_revision: live.create_revision,
                mod_revision: put.id.revision,
                version: live.version,
                value: Bytes::new(),
                lease: live.lease,
            }))
        }
        _ => Selected::Stored(put.id),
    }
}

/// Whether the answer is the first keys of the range as they are stored.
pub(super) fn is_plain(request: &RangeRequest) -> bool {
    request.sort_target == SortTarget::Key
        && request.sort_order != SortOrder::Descend
        && !has_filters(request)
}

fn limit(request: &RangeRequest) -> Option<usize> {
    (request.limit > 0).then(|| usize::try_from(request.limit).unwrap_or(usize::MAX))
}

/// How many keys to select: all if a sort or a filter comes before the limit. Of keys that are sorted by
/// something else although no order is named it is one more than the limit, as in etcd.
fn fetch_limit(request: &RangeRequest) -> u64 {
    match limit(request) {
        Some(limit) if is_plain(request) => limit as u64,
        Some(limit) if request.sort_order == SortOrder::None && !has_filters(request) => {
            limit as u64 + 1
        }
        _ => u64::MAX,
    }
}

fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision.0 != 0
        || request.max_mod_revision.0 != 0
        || ![Revision(0), super::follow::LISTS_PARTIAL_COPY].contains(&request.min_create_revision)
        || request.max_create_revision.0 != 0
}

fn passes_filters(request: &RangeRequest, kv: &KeyValue) -> bool {
    let above = |bound: Revision, revision| bound.0 == 0 || revision >= bound;
    let below = |bound: Revision, revision| bound.0 == 0 || revision <= bound;
    above(request.min_mod_revision, kv.mod_revision)
        && below(request.max_mod_revision, kv.mod_revision)
        && above(request.min_create_revision, kv.create_revision)
        && below(request.max_create_revision, kv.create_revision)
}

fn sort(request: &RangeRequest, kvs: &mut [KeyValue]) {
    let descending = request.sort_order == SortOrder::Descend;
    if request.sort_target == SortTarget::Key {
        if descending {
            kvs.reverse();
        }
        return;
    }
    kvs.sort_by(|a, b| {
        let order = match request.sort_target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        if descending { order.reverse() } else { order }
    });
}

//! The bucket `key`: the history of events, by revision. A deletion has a tombstone mark after its
//! revision, and its value contains only the key.

use bytes::Bytes;
use prost::Message;
use synod_base::{LeaseId, Revision};
use synod_proto::mvccpb;
use synod_state::kv::{Event, EventKind, KeyValue};

use super::{RecordError, bucket, read_revision, revision_value};

/// Follows the revision in the key of a deletion.
const TOMBSTONE_MARK: u8 = b't';

/// A record of the bucket.
pub(crate) enum EventRecord {
    /// An event, and its number within its revision.
    Event(u32, Event),
    /// A revision at which nothing happened: `etcdutl snapshot restore --bump-revision` makes one.
    Revision(Revision),
}

/// The key of an event, number `sub` of its revision.
pub(crate) fn event_key(sub: u32, event: &Event) -> Vec<u8> {
    let mut key = revision_value(event.kv.mod_revision).to_vec();
    key[9..].copy_from_slice(&u64::from(sub).to_be_bytes());
    if event.kind == EventKind::Delete {
        key.push(TOMBSTONE_MARK);
    }
    key
}

/// Encodes an event as an `mvccpb.KeyValue`.
pub(crate) fn event_value(event: Event) -> Vec<u8> {
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = event.kv;
    let kv = match event.kind {
        EventKind::Put => mvccpb::KeyValue {
            key,
            create_revision: create_revision.0,
            mod_revision: mod_revision.0,
            version,
            value,
            lease: lease.0,
        },
        EventKind::Delete => mvccpb::KeyValue { key, ..mvccpb::KeyValue::default() },
    };
    kv.encode_to_vec()
}

/// Decodes a record of this bucket.
pub(crate) fn read_event(key: &[u8], value: &[u8]) -> Result<EventRecord, RecordError> {
    let corrupt = |why: String| RecordError { bucket: bucket::KEY, why };
    let revision = read_revision(bucket::KEY, key)?;
    let (sub, kind) = match key.get(9..).and_then(|rest| rest.split_first_chunk()) {
        Some((sub, [])) => (u64::from_be_bytes(*sub), EventKind::Put),
        Some((sub, [TOMBSTONE_MARK])) => (u64::from_be_bytes(*sub), EventKind::Delete),
        _ => return Err(corrupt(format!("invalid key length: {} bytes", key.len()))),
    };
    let sub = u32::try_from(sub)
        .map_err(|_| corrupt(format!("invalid event number {sub} in revision {revision}")))?;
    if value.is_empty() {
        return Ok(EventRecord::Revision(revision));
    }
    let kv = mvccpb::KeyValue::decode(Bytes::copy_from_slice(value))
        .map_err(|error| corrupt(format!("event {revision}.{sub}: {error}")))?;
    let kv = match kind {
        EventKind::Put => KeyValue {
            key: kv.key,
            create_revision: Revision(kv.create_revision),
            mod_revision: Revision(kv.mod_revision),
            version: kv.version,
            value: kv.value,
            lease: LeaseId(kv.lease),
        },
        EventKind::Delete => {
            KeyValue { key: kv.key, mod_revision: revision, ..KeyValue::default() }
        }
    };
    if kv.mod_revision != revision {
        let why =
            format!("event {revision}.{sub} has the mismatched mod revision {}", kv.mod_revision);
        return Err(corrupt(why));
    }
    Ok(EventRecord::Event(sub, Event { kind, kv }))
}

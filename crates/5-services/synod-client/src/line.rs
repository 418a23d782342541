//! Standing in line for a share of something: read-write locks and semaphores.
//!
//! The line is that of `queue.rs`, whose places say in their values what they want. From the places before
//! one's own it follows whether it is in already, so nobody decides, and who is in stays in: those before can
//! only become fewer. Nobody overtakes.

use bytes::Bytes;
use synod_base::LeaseId;
use synod_request::kv::{KeyRange, KeyValue, RangeRequest, SortOrder, SortTarget};
use synod_request::{Happened, Header};

use crate::changes::Changes;
use crate::error::ClientError;
use crate::kv::{Consistency, Kv};
use crate::lock::LockHeld;
use crate::queue::{self, LeaveOnDrop, OwnershipError, Place, is_contender, line_of};

/// What somebody in the line wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Share {
    /// To be there with other readers.
    Read,
    /// To be there alone.
    Write,
    /// So many of a number of permits.
    Permits {
        /// How many.
        wanted: u32,
        /// How many there are.
        of: u32,
    },
}

impl Share {
    /// As it stands in the key. A plain lock's says nothing: it is a writer.
    fn value(self) -> Bytes {
        match self {
            Share::Read => Bytes::from_static(READ),
            Share::Write => Bytes::new(),
            Share::Permits { wanted, .. } => wanted.to_string().into(),
        }
    }

    /// Whether there is room behind these.
    fn is_in(self, before: &[KeyValue]) -> bool {
        match self {
            Share::Read => before.iter().all(|place| place.value == READ),
            Share::Write => before.is_empty(),
            Share::Permits { wanted, of } => {
                // Who is not of a semaphore wants it alone.
                let taken = |place: &KeyValue| number(&place.value).unwrap_or(u64::from(of));
                before.iter().map(taken).sum::<u64>() + u64::from(wanted) <= u64::from(of)
            }
        }
    }
}

/// Takes a place and waits until its share is there.
pub(crate) async fn enter<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    share: Share,
) -> Result<LockHeld, OwnershipError> {
    let mut taken = take_place(kv, name, lease, share).await?;
    if let Some(header) = taken.place.first {
        return Ok(held(taken.stay(), header));
    }
    let mut changes = Changes::deletions(kv, KeyRange::prefix(line_of(name))).await?;
    loop {
        if let Some(header) = look(kv, name, &taken.place, share).await? {
            return Ok(held(taken.stay(), header));
        }
        changes.next().await?;
    }
}

/// The same if its share is there now; the place is left again if not.
pub(crate) async fn try_enter<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    share: Share,
) -> Result<Option<LockHeld>, OwnershipError> {
    let mut taken = take_place(kv, name, lease, share).await?;
    let entered = match taken.place.first {
        Some(header) => Some(header),
        None => look(kv, name, &taken.place, share).await?,
    };
    if let Some(header) = entered {
        return Ok(Some(held(taken.stay(), header)));
    }
    let place = taken.stay();
    if place.created {
        queue::leave(kv, &place.key, place.revision).await?;
    }
    Ok(None)
}

/// A lease stands in a line once: it cannot want two different things there.
pub(crate) async fn take_place<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    share: Share,
) -> Result<LeaveOnDrop<K>, OwnershipError> {
    let taken = queue::take_place(kv, name, lease, share.value()).await?;
    if taken.place.value == share.value() {
        return Ok(taken);
    }
    let message = "this lease already holds or is waiting for this lock or semaphore, with a \
                   different mode or number of permits"
        .to_owned();
    let code = "FailedPrecondition".to_owned();
    Err(ClientError::Status { code, message, happened: Happened::No }.into())
}

/// Whether this place has its share by now; an error if it is gone.
pub(crate) async fn look<K: Kv>(
    kv: &K,
    name: &[u8],
    place: &Place,
    share: Share,
) -> Result<Option<Header>, OwnershipError> {
    let request = RangeRequest {
        range: KeyRange::prefix(line_of(name)),
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        max_create_revision: place.revision,
        ..RangeRequest::default()
    };
    let (header, found) = kv.range(request, Consistency::Linearizable).await?;
    let line = line_of(name);
    let places: Vec<KeyValue> =
        found.kvs.into_iter().filter(|found| is_contender(&line, found)).collect();
    match places.split_last() {
        Some((own, before)) if own.key == place.key => Ok(share.is_in(before).then_some(header)),
        _ => Err(OwnershipError::SessionLost),
    }
}

/// What its owner is given.
pub(crate) fn held(place: Place, header: Header) -> LockHeld {
    LockHeld { key: place.key, revision: place.revision, header }
}

fn number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

const READ: &[u8] = b"read";

#[cfg(test)]
mod tests {
    use super::*;

    fn line(values: &[&'static str]) -> Vec<KeyValue> {
        let place =
            |value: &&'static str| KeyValue { value: (*value).into(), ..KeyValue::default() };
        values.iter().map(place).collect()
    }

    #[test]
    fn readers_share_and_writers_do_not() {
        assert!(Share::Read.is_in(&line(&["read", "read"])));
        assert!(!Share::Read.is_in(&line(&["read", "", "read"])));
        assert!(Share::Write.is_in(&[]) && !Share::Write.is_in(&line(&["read"])));
    }

    #[test]
    fn permits_are_never_more_than_there_are() {
        let wants = |wanted| Share::Permits { wanted, of: 5 };
        assert!(wants(2).is_in(&line(&["1", "2"])) && !wants(3).is_in(&line(&["1", "2"])));
        // A plain lock on the same name has all of them.
        assert!(!wants(1).is_in(&line(&[""])));
    }
}

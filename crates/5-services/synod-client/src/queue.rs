//! Waiting in line for the ownership of a name: the recipe that locks and elections share, as etcd's
//! clients do it, so that theirs and ours stand in the same line.
//!
//! Each contender writes `<name>/<lease id in hex>` with its lease. The lowest create revision owns.
//! A contender waits only for the one just before it, so a release wakes one waiter, not all. It also
//! watches its own key: if that goes, its session is lost and it stops waiting. A watch begins
//! at the revision of the read it depends on, so no deletion falls between the two.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod_base::{LeaseId, Revision};
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, EventKind, KeyRange, KeyValue,
    PutRequest, RangeRequest, SortOrder, SortTarget, TxnOp, TxnOpResult, TxnRequest,
};
use synod_request::{Header, RequestError, WatchSpec};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::error::ClientError;
use crate::kv::{Consistency, Kv};
use crate::swap::{UNEXPECTED, last_read, read, unchanged};
use crate::watcher::Watcher;

/// How often in a row a watch may be ended by the server before the waiter gives up.
const MAX_WATCHES_ENDED: u32 = 16;

/// Why a name could not be owned, or is owned no longer.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum OwnershipError {
    /// The store has no answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The lease has ended, and the contender's key went with it. Grant a new lease and start anew.
    #[error("session lost: its lease expired or was revoked")]
    SessionLost,
    /// The caller owned the name no longer when it asked. Stop acting as the owner.
    #[error("no longer the owner")]
    NotOwner,
}

/// A place in the line of one name; the first place is ownership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    /// The contender's key.
    pub key: Bytes,
    /// Its create revision: the order of the line, and the fencing token.
    pub revision: Revision,
    /// Its value as it was when the place was taken.
    pub value: Bytes,
    /// This call wrote the key; it was not there before.
    pub created: bool,
    /// When this call took or found it.
    touched: Revision,
    /// It was the first of its line then: nobody need be asked any more.
    pub first: Option<Header>,
    /// Who stood before it then, if that is known.
    before: Option<KeyValue>,
}

/// Who notices that the lease of a waiting contender has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Watched {
    /// A session, which then gives the waiting up.
    BySession,
    /// Nobody else: its own key is watched, too.
    ByNobody,
}

/// `<name>/`, under which all contenders stand.
pub(crate) fn line_of(name: &[u8]) -> Bytes {
    let mut line = BytesMut::with_capacity(name.len() + 1);
    line.put_slice(name);
    line.put_u8(b'/');
    line.freeze()
}

/// Takes a place, or finds the one this lease has already: calling again after an unknown outcome
/// is safe. If the caller drops the future while the answer is under way, the place is left again.
pub(crate) async fn take_place<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    value: Bytes,
) -> Result<LeaveOnDrop<K>, OwnershipError> {
    let (kv, name) = (kv.clone(), Bytes::copy_from_slice(name));
    let taking = async move {
        let place = write_place(&kv, &name, lease, value).await?;
        let armed = place.created;
        Ok(LeaveOnDrop { kv, place, armed })
    };
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return taking.await };
    let (sender, taken) = oneshot::channel();
    // Whoever drops the result, here or in the channel, drops the guard in it.
    runtime.spawn(async move { drop(sender.send(taking.await)) });
    taken.await.unwrap_or(Err(ClientError::Request(RequestError::Stopped).into()))
}

async fn write_place<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    value: Bytes,
) -> Result<Place, OwnershipError> {
    let mut key = line_of(name).to_vec();
    key.extend_from_slice(format!("{lease}").as_bytes());
    let key = Bytes::from(key);
    let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
    let touch = PutRequest { value: Bytes::new(), ignore_value: true, ..put.clone() };
    let read = RangeRequest { range: KeyRange::one(key.clone()), ..RangeRequest::default() };
    let line = line_of(name);
    let first = RangeRequest {
        range: KeyRange::prefix(line.clone()),
        limit: 1,
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        keys_only: true,
        ..RangeRequest::default()
    };
    // A new place is the last one.
    let last = RangeRequest { limit: 2, sort_order: SortOrder::Descend, ..first.clone() };
    let ask = [first, last, read].map(TxnOp::Range);
    let request = TxnRequest {
        compare: vec![created_at(&key, Revision(0))],
        success: [vec![TxnOp::Put(put)], ask.to_vec()].concat(),
        // Touched, so that an earlier call of this lease, which is just leaving the line, leaves it here.
        failure: [vec![TxnOp::Put(touch)], ask.to_vec()].concat(),
    };
    let (header, mut result) = kv.txn(request).await.map_err(session_lost_if_no_lease)?;
    let own = last_read(result.responses.pop().as_ref())?.ok_or(UNEXPECTED)?;
    let last = match result.responses.pop() {
        Some(TxnOpResult::Range(found)) => found.kvs,
        _ => return Err(UNEXPECTED.into()),
    };
    let before = match &last[..] {
        [last, before] if last.key == own.key && is_contender(&line, before) => {
            Some(before.clone())
        }
        _ => None,
    };
    let first = last_read(result.responses.pop().as_ref())?;
    let first = first.filter(|first| first.key == own.key).map(|_| header);
    let KeyValue { create_revision: revision, mod_revision: touched, value, .. } = own;
    Ok(Place { key, revision, value, created: result.succeeded, touched, first, before })
}

/// Waits until the place is the first of its line; answers with the header of the read that saw it.
///
/// If it does not come to that (an error, or the caller drops the future), a key that this call's
/// `take_place` created is deleted again, so that nobody waits for a contender that left.
pub(crate) async fn wait_for_turn<K: Kv>(
    kv: &K,
    name: &[u8],
    mut taken: LeaveOnDrop<K>,
    watched: Watched,
) -> Result<(Header, Place), OwnershipError> {
    let header = match taken.place.first {
        Some(header) => header,
        None => wait_in_line(kv, name, &taken.place, watched).await?,
    };
    Ok((header, taken.stay()))
}

/// Deletes the contender's key if it is still the same one; whether it was.
pub(crate) async fn leave<K: Kv>(
    kv: &K,
    key: &Bytes,
    revision: Revision,
) -> Result<(Header, bool), ClientError> {
    let request = TxnRequest {
        compare: vec![created_at(key, revision)],
        success: vec![TxnOp::DeleteRange(DeleteRangeRequest {
            range: KeyRange::one(key.clone()),
            prev_kv: false,
        })],
        failure: Vec::new(),
    };
    let (header, result) = kv.txn(request).await?;
    Ok((header, result.succeeded))
}

/// Waits until the contender's key is gone.
pub(crate) async fn wait_until_gone<K: Kv>(
    kv: &K,
    key: &Bytes,
    revision: Revision,
) -> Result<(), ClientError> {
    let mut watches_ended = 0;
    loop {
        let mut watcher = watch_deletions(kv, key, Revision(0)).await?;
        let (_, own) = kv.get(key.clone()).await?;
        if own.is_none_or(|own| own.create_revision != revision) {
            return Ok(());
        }
        match next_deletion_of(&mut watcher).await {
            Ok(()) => return Ok(()),
            Err(error) => tolerate_ended_watch(&mut watches_ended, error)?,
        }
    }
}

/// The guard of a transaction that must meet this very key (revision 0: no such key).
pub(crate) fn created_at(key: &Bytes, revision: Revision) -> Compare {
    Compare {
        range: KeyRange::one(key.clone()),
        result: CompareResult::Equal,
        target: CompareTarget::Create(revision),
    }
}

/// A write under a lease that is gone means that the session is lost.
pub(crate) fn session_lost_if_no_lease(error: ClientError) -> OwnershipError {
    if error.is_lease_not_found() { OwnershipError::SessionLost } else { error.into() }
}

async fn wait_in_line<K: Kv>(
    kv: &K,
    name: &[u8],
    place: &Place,
    watched: Watched,
) -> Result<Header, OwnershipError> {
    let mut known = place.before.clone().map(|before| (place.touched, before));
    let mut own_watcher: Option<Watcher> = None;
    let mut watches_ended = 0;
    loop {
        let (seen, before) = match known.take() {
            Some(known) => known,
            None => match contender_before(kv, name, place).await? {
                (header, None) => return Ok(header),
                (header, Some(before)) => (header.revision, before),
            },
        };
        // From where it was seen on, so no deletion falls in between.
        let mut before_watcher = watch_deletions(kv, &before.key, seen).await;
        if let (Watched::ByNobody, None, Ok(_)) = (watched, &own_watcher, &before_watcher) {
            own_watcher = Some(watch_deletions(kv, &place.key, seen).await?);
        }
        let ended = match &mut before_watcher {
            Err(error) => Some(error.clone()),
            Ok(before_watcher) => tokio::select! {
                biased;
                gone = next_deletion(&mut own_watcher) => match gone {
                    Ok(()) => return Err(OwnershipError::SessionLost),
                    Err(error) => Some(error),
                },
                gone = next_deletion_of(before_watcher) => gone.err(),
            },
        };
        if let Some(error) = ended {
            tolerate_ended_watch(&mut watches_ended, error)?;
            own_watcher = None;
        }
    }
}

/// Who stands before this place, if it is still there.
async fn contender_before<K: Kv>(
    kv: &K,
    name: &[u8],
    place: &Place,
) -> Result<(Header, Option<KeyValue>), OwnershipError> {
    let request = RangeRequest {
        range: KeyRange::prefix(line_of(name)),
        limit: 1,
        sort_order: SortOrder::Descend,
        sort_target: SortTarget::Create,
        max_create_revision: Revision(place.revision.0 - 1),
        keys_only: true,
        ..RangeRequest::default()
    };
    let line = line_of(name);
    let success = vec![read(&place.key), TxnOp::Range(request.clone())];
    let (header, mut result) = kv.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    let before = last_read(result.responses.pop().as_ref())?;
    check_place(place, last_read(result.responses.pop().as_ref())?)?;
    if before.as_ref().is_none_or(|found| is_contender(&line, found)) {
        return Ok((header, before));
    }
    // Something else stands there, such as a counter: look behind it.
    let request = RangeRequest { limit: 0, ..request };
    let (header, found) = kv.range(request, Consistency::Linearizable).await?;
    Ok((header, found.kvs.into_iter().find(|found| is_contender(&line, found))))
}

fn check_place(place: &Place, found: Option<KeyValue>) -> Result<(), OwnershipError> {
    let is_there = found.is_some_and(|found| found.create_revision == place.revision);
    is_there.then_some(()).ok_or(OwnershipError::SessionLost)
}

/// Whether a key of the line is somebody who stands in it, and not another thing with such a name.
pub(crate) fn is_contender(line: &[u8], found: &KeyValue) -> bool {
    let name = found.key.get(line.len()..).unwrap_or_default();
    found.lease != LeaseId::NONE && name == format!("{}", found.lease).as_bytes()
}

/// Leaves the line, unless the lease has asked for the place again.
async fn leave_untouched<K: Kv>(kv: K, place: Place) {
    let range = KeyRange::one(place.key.clone());
    let request = TxnRequest {
        compare: vec![unchanged(&place.key, place.touched)],
        success: vec![TxnOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false })],
        failure: Vec::new(),
    };
    let mut pause = FIRST_PAUSE;
    // Everybody behind it would wait until the lease ends.
    while kv.txn(request.clone()).await.is_err() && pause < LONGEST_PAUSE {
        sleep(pause).await;
        pause *= 2;
    }
}

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// Deletions of this key behind a revision; 0: from now on.
async fn watch_deletions<K: Kv>(
    kv: &K,
    key: &Bytes,
    seen: Revision,
) -> Result<Watcher, ClientError> {
    let start_revision = if seen == Revision(0) { seen } else { seen.next() };
    let range = KeyRange::one(key.clone());
    kv.watch(WatchSpec { range, start_revision, no_put: true, ..WatchSpec::default() }).await
}

/// Never, if nobody watches.
async fn next_deletion(watcher: &mut Option<Watcher>) -> Result<(), ClientError> {
    match watcher {
        Some(watcher) => next_deletion_of(watcher).await,
        None => std::future::pending().await,
    }
}

async fn next_deletion_of(watcher: &mut Watcher) -> Result<(), ClientError> {
    loop {
        let batch = watcher.next().await?;
        if batch.events.iter().any(|event| event.event.kind == EventKind::Delete) {
            return Ok(());
        }
    }
}

fn tolerate_ended_watch(watches_ended: &mut u32, error: ClientError) -> Result<(), ClientError> {
    *watches_ended += 1;
    match error {
        ClientError::WatchCanceled { .. } if *watches_ended < MAX_WATCHES_ENDED => Ok(()),
        error => Err(error),
    }
}

/// Takes the contender out of the line when it stops waiting.
#[derive(Debug)]
pub(crate) struct LeaveOnDrop<K: Kv> {
    kv: K,
    pub place: Place,
    armed: bool,
}

impl<K: Kv> LeaveOnDrop<K> {
    /// It stays in the line.
    pub(crate) fn stay(&mut self) -> Place {
        self.armed = false;
        self.place.clone()
    }
}

impl<K: Kv> Drop for LeaveOnDrop<K> {
    fn drop(&mut self) {
        // Without a runtime (a simulated world) the key goes when its lease ends.
        if let (true, Ok(runtime)) = (self.armed, tokio::runtime::Handle::try_current()) {
            let (kv, place) = (self.kv.clone(), self.place.clone());
            runtime.spawn(leave_untouched(kv, place));
        }
    }
}

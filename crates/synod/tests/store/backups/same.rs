//! Whether two stores are the same to whoever looks: every key at the compacted revision and now, every event
//! since, every lease with what was granted and its keys.

use std::collections::VecDeque;

use synod::Revision;
use synod::client::{Consistency, Kv, Remote, WatchEvent, WatchSpec, Watcher};
use synod::kv::{KeyRange, KeyValue, RangeRequest};

/// Keys compared at a time.
const PAGE: i64 = 10_000;

/// Compares them; how many keys there are now.
pub async fn assert_same(one: &Remote, other: &Remote, compacted: Revision) -> usize {
    let revision = revision_of(one).await;
    assert_eq!(revision_of(other).await, revision);
    assert_same_keys(one, other, compacted).await;
    // A deletion of the very revision may have gone from one with the compaction.
    assert_same_history(one, other, compacted.next(), revision).await;
    assert_same_leases(one, other).await;
    for store in [one, other] {
        let older = RangeRequest { revision: Revision(compacted.0 - 1), ..all() };
        assert!(store.range(older, Consistency::Linearizable).await.is_err(), "it was compacted");
    }
    assert_same_keys(one, other, revision).await
}

async fn revision_of(store: &Remote) -> Revision {
    store.get("nothing").await.unwrap().0.revision
}

fn all() -> RangeRequest {
    let range = KeyRange { key: "\0".into(), range_end: "\0".into() };
    RangeRequest { range, limit: PAGE, ..RangeRequest::default() }
}

async fn assert_same_keys(one: &Remote, other: &Remote, revision: Revision) -> usize {
    let mut request = RangeRequest { revision, ..all() };
    let mut compared = 0;
    loop {
        let (mine, theirs) = (page(one, &request).await, page(other, &request).await);
        for (mine, theirs) in mine.iter().zip(&theirs) {
            assert_eq!(mine, theirs, "at revision {revision}");
        }
        assert_eq!(mine.len(), theirs.len(), "at revision {revision}");
        compared += mine.len();
        let Some(last) = mine.last() else { return compared };
        request.range.key = [&last.key[..], b"\0"].concat().into();
    }
}

async fn page(store: &Remote, request: &RangeRequest) -> Vec<KeyValue> {
    store.range(request.clone(), Consistency::Linearizable).await.unwrap().1.kvs
}

async fn assert_same_history(one: &Remote, other: &Remote, from: Revision, to: Revision) {
    let (mut one, mut other) = (History::open(one, from).await, History::open(other, from).await);
    loop {
        let (mine, theirs) = (one.next().await, other.next().await);
        assert_eq!(mine, theirs);
        if mine.event.kv.mod_revision == to {
            return;
        }
    }
}

/// The events of all keys, one after the other.
struct History {
    watcher: Watcher,
    events: VecDeque<WatchEvent>,
}

impl History {
    async fn open(store: &Remote, start_revision: Revision) -> History {
        let spec = WatchSpec { range: all().range, start_revision, ..WatchSpec::default() };
        History { watcher: store.watch(spec).await.unwrap(), events: VecDeque::new() }
    }

    async fn next(&mut self) -> WatchEvent {
        loop {
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            self.events.extend(self.watcher.next().await.unwrap().events);
        }
    }
}

async fn assert_same_leases(one: &Remote, other: &Remote) {
    let leases = one.lease_list().await.unwrap().1;
    assert_eq!(other.lease_list().await.unwrap().1, leases);
    assert!(!leases.is_empty());
    for id in leases {
        let mut times = Vec::new();
        for store in [one, other] {
            let mut left = store.lease_time_to_live(id, true).await.unwrap().1;
            // An etcd has them in no order.
            left.keys.sort_unstable();
            times.push((left.granted_seconds, left.keys));
        }
        assert_eq!(times[0], times[1], "{id}");
    }
}

//! Watches, locks, elections and sessions fail over when their member is partitioned from the cluster.

use std::time::Duration;

use super::etcd::Etcd;
use super::member::Member;
use crate::{Kv, Remote, RemoteOptions, Session, WatchSpec, election, lock};
use synod_request::kv::{KeyRange, PutRequest};
use tempfile::TempDir;

/// Of sessions: keep-alives go out often enough to meet the cut.
const TTL_SECONDS: i64 = 2;

/// The clients of one etcd whose member, the first that `moving` knows, gets cut off.
struct Fixture {
    moving: Remote,
    staying: Remote,
    member: Member,
    _etcd: Etcd,
    _data: TempDir,
}

impl Fixture {
    async fn new() -> Option<Fixture> {
        let data = TempDir::new().unwrap();
        let etcd = Etcd::start(data.path())?;
        let member = Member::start(&etcd.endpoint).await;
        // How long a request that does not require a leader waits at a member without one.
        let options =
            RemoteOptions { request_timeout: Duration::from_secs(1), ..RemoteOptions::default() };
        let moving = Remote::new(&[&member.address, &etcd.endpoint], options.clone()).unwrap();
        let staying = Remote::new(&[&etcd.endpoint], options).unwrap();
        Some(Fixture { moving, staying, member, _etcd: etcd, _data: data })
    }

    async fn put(&self, value: i32) {
        let put = PutRequest {
            key: "k".into(),
            value: value.to_string().into(),
            ..PutRequest::default()
        };
        self.staying.put(put).await.unwrap();
    }
}

#[tokio::test]
async fn a_watch_neither_loses_nor_doubles_an_event() {
    let Some(fixture) = Fixture::new().await else { return };
    let range = KeyRange::one("k");
    let mut watcher =
        fixture.moving.watch(WatchSpec { range, ..WatchSpec::default() }).await.unwrap();
    let mut seen: Vec<i32> = Vec::new();
    for value in 0..300 {
        if value == 100 {
            fixture.member.cut_off();
        }
        fixture.put(value).await;
        // It falls behind now and then, so that the cut meets events on their way.
        while value % 7 == 0 && seen.last() != Some(&value) {
            let batch = watcher.next().await.unwrap();
            let values = batch.events.iter().map(|event| event.event.kv.value.clone());
            seen.extend(
                values.map(|value| str::from_utf8(&value).unwrap().parse::<i32>().unwrap()),
            );
        }
    }
    assert_eq!(seen, (0..=*seen.last().unwrap()).collect::<Vec<_>>());
    assert!(seen.len() > 290);
}

#[tokio::test]
async fn a_lock_and_an_election_that_are_waited_for_are_won_all_the_same() {
    let Some(fixture) = Fixture::new().await else { return };
    let owner = Session::open(&fixture.staying, TTL_SECONDS).await.unwrap();
    let held = owner.lock(b"door").await.unwrap();
    let leads = owner.campaign(b"crown", b"first").await.unwrap();
    let waiting = Session::open(&fixture.moving, TTL_SECONDS).await.unwrap();
    let cut_and_release = async {
        // The lock watches its predecessor, and the candidate also its own key. An earlier cut could drop
        // the response to a waiter's write, which then fails because its outcome is unknown.
        fixture.member.wait_for_watches(3).await;
        fixture.member.cut_off();
        assert!(lock::unlock(&fixture.staying, &held).await.unwrap());
        assert!(election::resign(&fixture.staying, &leads).await.unwrap().1);
    };
    let (next_held, next_leads, ()) =
        tokio::join!(waiting.lock(b"door"), waiting.campaign(b"crown", b"second"), cut_and_release);
    assert!(next_held.unwrap().revision > held.revision);
    assert!(next_leads.unwrap().revision > leads.revision);
    assert!(!waiting.is_lost());
}

#[tokio::test]
async fn a_session_outlives_the_cut() {
    let Some(fixture) = Fixture::new().await else { return };
    let session = Session::open(&fixture.moving, TTL_SECONDS).await.unwrap();
    fixture.member.cut_off();
    let (header, granted) = fixture.moving.lease_keep_alive(session.lease()).await.unwrap();
    assert_eq!(granted, TTL_SECONDS);
    assert_eq!(header.member, fixture.staying.get("k").await.unwrap().0.member);
    assert!(!session.is_lost());
}

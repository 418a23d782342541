//! Watches, locks, elections and sessions whose member is cut off from its cluster go on at another one.

use std::time::Duration;

use super::etcd::Etcd;
use super::member::Member;
use crate::{Kv, Remote, RemoteOptions, Session, WatchSpec, election, lock};
use synod_request::kv::{KeyRange, PutRequest};
use tempfile::TempDir;

/// Of sessions: keep-alives go out often enough to meet the cut.
const TTL_SECONDS: i64 = 2;

/// The clients of one etcd whose member, the first that `moving` knows, gets cut off.
struct Bench {
    moving: Remote,
    staying: Remote,
    member: Member,
    _etcd: Etcd,
    _data: TempDir,
}

impl Bench {
    async fn new() -> Option<Bench> {
        let data = TempDir::new().unwrap();
        let etcd = Etcd::start(data.path())?;
        let member = Member::start(&etcd.endpoint).await;
        // What does not say that it needs a leader waits so long at a member that has none.
        let options =
            RemoteOptions { request_timeout: Duration::from_secs(1), ..RemoteOptions::default() };
        let moving = Remote::new(&[&member.address, &etcd.endpoint], options.clone()).unwrap();
        let staying = Remote::new(&[&etcd.endpoint], options).unwrap();
        Some(Bench { moving, staying, member, _etcd: etcd, _data: data })
    }

    async fn put(&self, value: i32) {
        let put = PutRequest {
            key: "k".into(),
            value: value.to_string().into(),
            ..PutRequest::default()
        };
        self.staying.put(put).await.unwrap();
    }

    /// Waits until so many keys begin with this.
    async fn wait_for_line(&self, name: &str, length: i64) {
        let range = KeyRange::prefix(name.to_owned());
        let request = synod_request::kv::RangeRequest { range, ..Default::default() };
        while self.staying.range(request.clone(), Default::default()).await.unwrap().1.count
            < length
        {
            tokio::task::yield_now().await;
        }
    }
}

#[tokio::test]
async fn a_watch_neither_loses_nor_doubles_an_event() {
    let Some(bench) = Bench::new().await else { return };
    let range = KeyRange::one("k");
    let mut watcher =
        bench.moving.watch(WatchSpec { range, ..WatchSpec::default() }).await.unwrap();
    let mut seen: Vec<i32> = Vec::new();
    for value in 0..300 {
        if value == 100 {
            bench.member.cut_off();
        }
        bench.put(value).await;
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
    let Some(bench) = Bench::new().await else { return };
    let owner = Session::open(&bench.staying, TTL_SECONDS).await.unwrap();
    let held = owner.lock(b"door").await.unwrap();
    let leads = owner.campaign(b"crown", b"first").await.unwrap();
    let waiting = Session::open(&bench.moving, TTL_SECONDS).await.unwrap();
    let cut_and_release = async {
        bench.wait_for_line("door/", 2).await;
        bench.wait_for_line("crown/", 2).await;
        bench.member.cut_off();
        assert!(lock::unlock(&bench.staying, &held).await.unwrap());
        assert!(election::resign(&bench.staying, &leads).await.unwrap().1);
    };
    let (next_held, next_leads, ()) =
        tokio::join!(waiting.lock(b"door"), waiting.campaign(b"crown", b"second"), cut_and_release);
    assert!(next_held.unwrap().revision > held.revision);
    assert!(next_leads.unwrap().revision > leads.revision);
    assert!(!waiting.is_lost());
}

#[tokio::test]
async fn a_session_outlives_the_cut() {
    let Some(bench) = Bench::new().await else { return };
    let session = Session::open(&bench.moving, TTL_SECONDS).await.unwrap();
    bench.member.cut_off();
    let (header, granted) = bench.moving.lease_keep_alive(session.lease()).await.unwrap();
    assert_eq!(granted, TTL_SECONDS);
    assert_eq!(header.member, bench.staying.get("k").await.unwrap().0.member);
    assert!(!session.is_lost());
}

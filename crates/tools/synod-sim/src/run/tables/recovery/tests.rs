//! Orders of events that seeds rarely reach.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use synod_base::{ConsensusProtocol, FormatVersion, NodeId, lock};
use synod_client::Kv;
use synod_client::background::LoopStatus;
use synod_node::Start;
use synod_recovery::{
    Chain, Listing, LogFile, LogHeader, LogName, LogStore, Pace, PendingBase, ShipError, Shipper,
};
use synod_request::kv::Change;
use synod_storage::engine::Engine;
use synod_tables::Capture;
use tokio::time::sleep;

use super::super::checker::Shared;
use super::location::Location;
use crate::cluster::{Cluster, Endpoint};
use crate::host::{Clock, Host, members};

/// A base that begins at the old shipper's last file would not lead to the cuts of a branch from before it.
#[test]
fn a_successor_with_a_slow_listing_continues_from_the_end_of_the_chain() {
    let (mut cluster, location, endpoint) = one_host();
    cluster.runtime.spawn(write_keys(endpoint.clone()));
    cluster.runtime.spawn(ship(endpoint.clone(), location.clone(), 1));
    cluster.run_ms(2_000);
    cluster.runtime.spawn(ship(endpoint, SlowListing(location.clone()), 2));
    cluster.run_ms(10_000);

    let logs = Vec::from_iter(lock(&location.files).listing("").logs().copied());
    assert_eq!(BTreeSet::from_iter(logs.iter().map(|log| log.chain)).len(), 1, "{logs:?}");
    assert_eq!(BTreeSet::from_iter(logs.iter().map(|log| log.writer)).len(), 2, "{logs:?}");
    let repeated = logs.windows(2).filter(|pair| pair[0].sequence == pair[1].sequence).count();
    assert!(repeated <= 1, "{repeated} sequence numbers were used twice");
}

#[test]
fn a_node_whose_engine_lacks_applied_entries_takes_no_base() {
    let (mut cluster, location, endpoint) = one_host();
    cluster.runtime.spawn(write_keys(endpoint.clone()));
    cluster.runtime.spawn(ship(endpoint.clone(), location.clone(), 1));
    for is_full in [false, true] {
        let engine = cluster.world.hosts[&NodeId(1)].engine.clone();
        engine.set_full(is_full);
        cluster.run_ms(1_000);
        let (router, location) = (endpoint.router.clone(), location.clone());
        let result = cluster.finish(async move {
            let chain = Chain::load(router.store()).await?.0.unwrap();
            let pending = PendingBase::begin(&chain, &location).await?;
            let backup = (String::new(), &Capture::default());
            let view = |_| engine.snapshot();
            pending.capture(&router, router.store(), backup, true, view).await.map(drop)
        });
        match result {
            Ok(()) => assert!(!is_full),
            Err(error) => assert!(is_full && error.to_string().contains("not written"), "{error}"),
        }
    }
}

fn one_host() -> (Cluster, Location, Endpoint) {
    let (mut cluster, checker) = (Cluster::new(&mut Rng::with_seed(1)), Shared::default());
    let start = Start::Bootstrap(members(1), ConsensusProtocol::Raft, FormatVersion::CURRENT);
    cluster.start_host(Host::new(NodeId(1), 1, Clock::new(1, 0), start, 1 << 30));
    cluster.run_ms(3_000);
    checker.open().is_healed = true;
    let (location, endpoint) =
        (Location::new(checker, Rng::with_seed(1)), cluster.endpoint(NodeId(1)));
    (cluster, location, endpoint)
}

async fn write_keys(Endpoint { router, .. }: Endpoint) {
    loop {
        let _done_or_not = router.store().txn(Change::new().put("key", "").into_txn()).await;
        sleep(Duration::from_millis(100)).await;
    }
}

async fn ship(Endpoint { node, router }: Endpoint, store: impl LogStore, seed: u64) -> ShipError {
    let cut_interval = Duration::from_millis(200);
    let pace = Pace { cut_interval, file_bytes: 1 << 20, min_log_bytes: u64::MAX };
    let (clock, status) = (|| Some(router.clock().now_ms()), LoopStatus::new("test"));
    let shipper = Shipper {
        node: &node,
        router: &router,
        store: &store,
        pace,
        clock: &clock,
        status: &status,
    };
    shipper.run(Rng::with_seed(seed)).await.unwrap_err()
}

/// Its listings are two seconds old when they arrive.
struct SlowListing(Location);

impl LogStore for SlowListing {
    fn key_id(&self) -> String {
        self.0.key_id()
    }

    async fn list(&self, after: String) -> Result<Listing, ShipError> {
        let listing = self.0.list(after).await;
        sleep(Duration::from_secs(2)).await;
        listing
    }

    async fn header(&self, name: LogName) -> Result<Option<LogHeader>, ShipError> {
        self.0.header(name).await
    }

    async fn put(&self, name: LogName, file: LogFile) -> Result<u64, ShipError> {
        self.0.put(name, file).await
    }
}

//! Members join, leave, fail and change their zones at random. After each change, every group must take
//! writes while any one zone is cut off.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use synod_base::disk::Crash;
use synod_base::secret_tables::S3_KEYS;
use synod_base::{ConsensusProtocol, NodeId};
use synod_client::{Embedded, Kv};
use synod_node::{Request, Start};
use synod_request::kv::PutRequest;
use synod_tables::{Scheme, Settings, SiteChange, Tables, Txn};

use super::setup::{FIRST, TABLE, new_host};
use crate::cluster::{Cluster, Endpoint};

const ZONES: [&str; 3] = ["0", "1", "2"];
const PARTITIONS: u32 = 4;

#[test]
fn every_group_survives_the_loss_of_any_zone_after_each_change_of_the_members() {
    for seed in synod_features::seeds(synod_features::by_tier(2, 20)) {
        println!("seed {seed}");
        let mut scenario = Scenario::new(seed);
        for number in 4..12 {
            scenario.change(number);
            // A lost voter is replaced after 30 s.
            scenario.cluster.run_ms(45_000);
            ZONES.into_iter().for_each(|zone| scenario.lose_zone(zone));
        }
    }
}

struct Scenario {
    cluster: Cluster,
    rng: Rng,
    /// The running members. There is always one in each zone.
    zones: BTreeMap<NodeId, &'static str>,
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let protocol = ConsensusProtocol::ALL[seed as usize % 2];
        let (mut cluster, zones) = Cluster::grow(seed, protocol, 3);
        cluster.client_interval_nanos = 0;
        for (name, replicas) in [(TABLE, 3), (S3_KEYS, 5)] {
            let settings = Settings { replicas, ..Scheme::Modulo(PARTITIONS).into() };
            let router = cluster.endpoint(FIRST).router;
            cluster.finish(async move { router.create_table(name, settings).await }).unwrap();
        }
        let zones = zones.iter().map(|members| members[0]).zip(ZONES).collect();
        Scenario { cluster, rng: Rng::with_seed(seed), zones }
    }

    fn change(&mut self, number: u64) {
        // The first zone gets more members than the others.
        let zone = ZONES[self.rng.usize(..5).saturating_sub(2)];
        let is_spare = |id: &NodeId| {
            let others = self.zones.iter().filter(|(other, _)| *other != id);
            *id != FIRST && BTreeSet::from_iter(others.map(|(_, zone)| zone)).len() == ZONES.len()
        };
        let spare = Vec::from_iter(self.zones.keys().copied().filter(is_spare));
        match (self.rng.choice(spare), self.rng.u8(..6)) {
            (Some(id), 0) => self.place(id, zone),
            (Some(id), 1) => {
                self.drain(id);
                self.cluster.run_ms(10_000);
                let node = self.cluster.endpoint(FIRST).node;
                let remove = async move { node.request(Request::MemberRemove { id }).await };
                self.cluster.finish(remove).unwrap();
                self.cluster.world.crash(id, Crash::KeepEverything);
            }
            (Some(id), 2) => {
                self.cluster.world.crash(id, Crash::LoseUnsynced);
                self.cluster.run_ms(10_000);
                self.drain(id);
            }
            _ => self.add(number, zone),
        }
        println!("{:?}", self.zones.values());
    }

    /// Some members have `--auto-join`, and an operator promotes the others.
    fn add(&mut self, number: u64, zone: &'static str) {
        let (id, is_automatic) = (self.cluster.add_learner(number), self.rng.bool());
        let mut host = new_host(id, self.rng.u64(..), Start::Join);
        host.voter_policy.is_automatic = is_automatic;
        self.cluster.start_host(host);
        self.cluster.run_ms(2_000);
        self.place(id, zone);
        if !is_automatic {
            let node = self.cluster.endpoint(FIRST).node;
            let promote = async move { node.request(Request::MemberPromote { id }).await };
            self.cluster.finish(promote).unwrap();
        }
    }

    fn place(&mut self, id: NodeId, zone: &'static str) {
        self.zones.insert(id, zone);
        self.change_site(id, SiteChange { zone: Some(zone.into()), ..SiteChange::default() });
    }

    fn drain(&mut self, id: NodeId) {
        self.zones.remove(&id);
        self.change_site(id, SiteChange { drained: Some(true), ..SiteChange::default() });
    }

    fn change_site(&mut self, id: NodeId, change: SiteChange) {
        let (router, name) = (self.cluster.endpoint(FIRST).router, format!("n{}", id.0));
        self.cluster.finish(async move { router.change_site(&name, change).await }).unwrap();
    }

    /// The zone returns before any of its voters is replaced.
    fn lose_zone(&mut self, zone: &str) {
        let (lost, others): (Vec<_>, Vec<_>) =
            self.zones.keys().copied().partition(|id| self.zones[id] == zone);
        for (a, b) in lost.iter().flat_map(|a| others.iter().map(move |b| (*a, *b))) {
            self.cluster.world.network.cut(a, b);
            self.cluster.world.network.cut(b, a);
        }
        self.cluster.run_ms(10_000);
        let Endpoint { node, router } = self.cluster.endpoint(others[0]);
        let written = self.cluster.finish(async move {
            let put = PutRequest { key: "key".into(), ..PutRequest::default() };
            Embedded::new(node).put(put).await.map_err(|error| error.to_string())?;
            for (table, key) in [TABLE, S3_KEYS].into_iter().flat_map(keys_of) {
                let written = router.transact(table, Txn::default().put(key, "value")).await;
                written.map_err(|error| format!("{table}/{key}: {error}"))?;
            }
            Ok::<(), String>(())
        });
        assert_eq!(written, Ok(()), "without zone {zone} of {:?}", self.zones);
        self.cluster.world.network.heal();
        self.cluster.run_ms(10_000);
    }
}

/// One key in each partition.
fn keys_of(table: &'static str) -> impl Iterator<Item = (&'static str, u64)> {
    (0..u64::from(PARTITIONS)).map(move |key| (table, key))
}

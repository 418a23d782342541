//! Grows a cluster from one node to any size over three zones, and creates its table.

use synod_base::{ConsensusProtocol, NodeId};
use synod_node::{LogRetention, Member, Request, Response, Start, Tuning};
use synod_storage::engine::Engine;
use synod_tables::{Scheme, SiteChange, Tables, decode_zones};

use crate::cluster::Cluster;
use crate::faults::MILLIS;
use crate::host::{Clock, Host, members, peer_url};
use crate::world::hardware::{Hardware, Limits};

pub(super) const TABLE: &str = "rows";
pub(super) const FIRST: NodeId = NodeId(1);

/// 10 Gbit/s, and an SSD.
pub(super) const SERVER: Limits =
    Limits { network_bytes_per_second: 1_250_000_000, disk_bytes_per_second: 500_000_000 };

impl Cluster {
    /// Returns when the voters are chosen, with the members of each zone.
    pub(super) fn grow(seed: u64, protocol: ConsensusProtocol, size: usize) -> (Self, Zones) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut cluster = Cluster::new(&mut rng);
        cluster.client_interval_nanos = MILLIS;
        // Frames keep their order, as on a connection.
        cluster.world.network.quality.max_delay = cluster.world.network.quality.min_delay;
        cluster.start_host(new_host(
            FIRST,
            rng.u64(..),
            Start::Bootstrap(members(1), protocol, synod_base::FormatVersion::CURRENT),
        ));
        cluster.run_ms(100);
        let mut zones = Zones::default();
        for number in 0..size {
            let id = if number == 0 { FIRST } else { cluster.add_learner(number as u64 + 1) };
            let change = SiteChange { zone: Some((number % 3).to_string()), ..Default::default() };
            let (router, name) = (cluster.endpoint(FIRST).router, format!("n{}", id.0));
            let placed = cluster.finish(async move { router.change_site(&name, change).await });
            placed.expect("a healthy cluster records a zone");
            zones[number % 3].push(id);
        }
        for id in zones.concat().into_iter().filter(|id| *id != FIRST) {
            cluster.start_host(new_host(id, rng.u64(..), Start::Join));
            cluster.run_ms(1);
        }
        let expected = if size < 7 { [size / 3; 3] } else { [2, 2, 3] };
        cluster.run_until("voters in all zones", &mut |cluster| {
            cluster.node(FIRST).members().iter().all(|member| !member.name.is_empty())
                && cluster.voters_by_zone(&zones) == expected
        });
        (cluster, zones)
    }

    /// Returns when all partitions serve and have quiesced.
    pub(super) fn create_table(&mut self, partitions: u32) {
        let router = self.endpoint(FIRST).router;
        let created =
            self.finish(async move { router.create_table(TABLE, Scheme::Hash(partitions)).await });
        created.expect("a healthy cluster creates a table");
        self.run_ms(2_000);
    }

    /// Ascending.
    pub(super) fn voters_by_zone(&self, zones: &Zones) -> [usize; 3] {
        let mut voters = self.node(FIRST).members();
        voters.retain(|member| !member.is_learner);
        let count = |zone: &Vec<NodeId>| voters.iter().filter(|one| zone.contains(&one.id)).count();
        let mut counts = zones.each_ref().map(count);
        counts.sort_unstable();
        counts
    }

    pub(super) fn run_until(&mut self, what: &str, is_done: &mut dyn FnMut(&Cluster) -> bool) {
        let deadline = self.world.now + 60_000 * MILLIS;
        while !is_done(self) {
            assert!(self.world.now < deadline, "waited a minute for {what}");
            self.run_ms(20);
            // An engine keeps the old values of all unpersisted writes in memory.
            for host in self.world.hosts.values() {
                host.engine.persist().expect("the disk has room");
            }
        }
    }

    pub(super) fn add_learner(&mut self, number: u64) -> NodeId {
        let node = self.endpoint(FIRST).node;
        let add = Request::MemberAdd { peer_urls: vec![peer_url(number)], learner: true };
        match self.finish(async move { node.request(add).await }) {
            Ok((_, Response::Members { subject: Some(Member { id, .. }), .. })) => id,
            other => panic!("the member was not added: {other:?}"),
        }
    }
}

pub(super) type Zones = [Vec<NodeId>; 3];

/// With the settings of `synod server --auto-join`.
pub(super) fn new_host(id: NodeId, seed: u64, start: Start) -> Host {
    let log_bytes = LogRetention::default().compact_above_bytes;
    let mut host = Host::new(id, seed, Clock::new(0, 0), start, log_bytes);
    host.tuning = Tuning::ALL;
    host.voter_policy.is_automatic = true;
    host.voter_policy.decode_zones = decode_zones;
    host.hardware.insert(Hardware::default()).limits = SERVER;
    host
}

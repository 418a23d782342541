//! The servers whose latency is compared. Those of one protocol run at the same time.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};

use super::Protocol;
use super::clients::SHARD_TABLE;
use crate::files::store::{self, Programs, Store};
use crate::gateway::servers::{Proxy, Services};
use crate::kafka::broker::{self, Broker};
use crate::kv::cluster::{self, Cluster};
use crate::kv::grpc::Transport;
use crate::peers;
use crate::redis::servers::Servers;
use crate::sql::deployment::{Deployment, Server};
use crate::work_dir::{WorkDir, output};

pub struct Subject {
    pub name: &'static str,
    pub address: SocketAddr,
    /// The CPU time of its servers, which run until this is dropped.
    pub cpu: Box<dyn Fn() -> Duration>,
}

/// The peer comes first.
pub(super) fn start(protocol: Protocol, synod: &Path, dirs: [&WorkDir; 2]) -> Result<Vec<Subject>> {
    let [peer_work, work] = dirs;
    match protocol {
        Protocol::Redis => redis(synod, work),
        Protocol::Etcd => {
            let start = |system: cluster::System, program: &Path| -> Result<Subject> {
                let own = Cluster::start(system, program, 1, Transport::Plain, work)?;
                Ok(subject(system.name(), own.endpoints[0].address, own, |own| own.cpu()[0]))
            };
            let etcd = peers::etcd().context("etcd is not installed")?;
            Ok(vec![start(cluster::System::Etcd, &etcd)?, start(cluster::System::Synod, synod)?])
        }
        Protocol::Kafka => {
            let start = |system: broker::System| -> Result<Subject> {
                let own = Broker::start_in(system, synod, work)?;
                Ok(subject(system.name(), own.address, own, |own| own.process.cpu()))
            };
            Ok(vec![start(broker::System::KafkaSync)?, start(broker::System::Synod)?])
        }
        Protocol::S3 => {
            let start = |name, system, work: &WorkDir| -> Result<Subject> {
                let own = Store::start_s3(system, Programs { synod, weed: &peers::weed(), work })?;
                Ok(subject(name, own.address, own, |own| own.process.cpu()))
            };
            Ok(vec![
                start("SeaweedFS, not synced", store::System::Seaweed { syncs: false }, peer_work)?,
                start(SYNOD, store::System::Synod, work)?,
            ])
        }
        Protocol::Sql => {
            let own = Deployment::start(1, synod, work)?;
            own.sql(&SHARD_TABLE)?;
            let peer = Server::haproxy(own.shards[0].endpoint, &work.fresh("haproxy")?)?;
            Ok(vec![
                subject("HAProxy", peer.endpoint.address, peer, |peer| peer.process.cpu()),
                subject(SYNOD, own.node.endpoint.address, own, |own| own.node.process.cpu()),
            ])
        }
        Protocol::Gateway => {
            let services = Services::start(synod, work)?;
            let peer = services.start_proxy(Proxy::Nginx, false)?;
            let own = services.start_proxy(Proxy::Synod, false)?;
            Ok(vec![
                subject("nginx", peer.address, peer, |peer| peer.process.cpu()),
                subject(SYNOD, own.address, (own, services), |(own, _)| own.process.cpu()),
            ])
        }
    }
}

fn redis(synod: &Path, work: &WorkDir) -> Result<Vec<Subject>> {
    let start = |folder: &str, count, flags: &[String]| {
        Servers::synod_with(synod, count, work.fresh(folder)?, flags, false).map(Rc::new)
    };
    let at = |name, port: u16, servers: Rc<Servers>| {
        subject(name, (Ipv4Addr::LOCALHOST, port).into(), servers, |servers| servers.cpu())
    };
    let peer = Rc::new(Servers::redis(1, work)?);
    let (one, three) = (start("one", 1, &[])?, start("three", 3, &[])?);
    let mut subjects = vec![
        at(peers::redis_server().0, peer.ports[0], peer),
        at(SYNOD, one.ports[0], one),
        at(LEADER, three.port_of_leader()?, three.clone()),
        at(FOLLOWER, three.port_beside_leader()?, three),
    ];
    let help = String::from_utf8(output(Command::new(synod).args(["server", "--help"]))?)?;
    if help.contains(LEASE_FLAG) {
        let leased = start("leased", 3, &[LEASE_FLAG.to_owned()])?;
        subjects.push(at(LEASED_LEADER, leased.port_of_leader()?, leased));
    } else {
        println!("bench: leases are not measured: this binary has no {LEASE_FLAG}");
    }
    Ok(subjects)
}

fn subject<T: 'static>(
    name: &'static str,
    address: SocketAddr,
    servers: T,
    cpu: fn(&T) -> Duration,
) -> Subject {
    Subject { name, address, cpu: Box::new(move || cpu(&servers)) }
}

pub const SYNOD: &str = "synod";
pub const LEADER: &str = "synod, leader of 3";
pub const FOLLOWER: &str = "synod, follower of 3";
pub const LEASED_LEADER: &str = "synod, leader of 3 with a lease";
const LEASE_FLAG: &str = "--leader-leases";

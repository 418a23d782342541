//! The servers and the load of each comparison. A store is new in each run and gone after it, so that no
//! system pays for what another does in the background. Only Kafka stays, to keep its compiled code.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;

use super::minio;
use super::runs::{Rates, Side, THREE_SIDES, TWO_SIDES, alternate};
use crate::files::http::Connection;
use crate::files::store::{self, Programs, Store};
use crate::gateway::servers::{Proxy, Services};
use crate::kafka::broker::{self, Broker};
use crate::kafka::generator::{Action, Generator, Topic};
use crate::kv::cluster::{self, Cluster};
use crate::kv::generator::{self, Concurrency};
use crate::kv::grpc::Transport;
use crate::kv::requests::{Load, Requests};
use crate::mapreduce::beside_duckdb::BesideDuckDb;
use crate::mapreduce::workloads::Name;
use crate::one_client::Protocol;
use crate::one_client::clients::{self, Access};
use crate::redis::client::Client;
use crate::redis::servers::Servers;
use crate::sql::deployment::{Deployment, Server};
use crate::sql::sysbench::{self, Workload};
use crate::work_dir::WorkDir;
use crate::{gateway, kv, peers, redis};

pub struct Bench<'a> {
    pub synod: &'a Path,
    pub work: &'a WorkDir,
    /// The file with the finished rounds.
    pub saved: &'a Path,
    pub clients: u32,
    pub seconds: u32,
    pub runs: u32,
    pub input_mb: u32,
}

impl Bench<'_> {
    pub fn etcd(&self, load: Load, nodes: usize) -> Result<Rates> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let etcd = peers::etcd().unwrap_or_else(|| "etcd".into());
        let requests = Rc::new(Requests::new(KEYS, 256));
        let connections = self.clients.min(kv::CONNECTIONS) as usize;
        let concurrency = Concurrency { clients: self.clients as usize, connections };
        self.alternate(TWO_SIDES, &mut |side, work| {
            let (system, program) = match side {
                Side::Synod => (cluster::System::Synod, self.synod),
                _ => (cluster::System::Etcd, etcd.as_path()),
            };
            let mut cluster = Cluster::start(system, program, nodes, Transport::Plain, work)?;
            let outcome = runtime.block_on(async {
                cluster.serves(&requests).await?;
                generator::fill(&cluster.endpoints, &requests).await?;
                let times = (kv::WARM_UP, self.time());
                generator::run(&cluster.endpoints, concurrency, &requests, load, times).await
            })?;
            ensure!(outcome.errors == 0, "requests failed: {:?}", outcome.first_error);
            Ok(outcome.rate())
        })
    }

    pub fn redis(&self, access: Access) -> Result<Rates> {
        ensure!(peers::valkey().is_some(), "Valkey is not installed");
        let value = "x".repeat(100);
        let (sides, command) = match access {
            Access::Write => (THREE_SIDES, format!("SET key:__rand_int__ {value}")),
            Access::Read => (TWO_SIDES, "GET key:__rand_int__".to_owned()),
        };
        self.alternate(sides, &mut |side, work| {
            let servers = match (side, access) {
                (Side::Synod, _) => Servers::synod(self.synod, 1, work)?,
                (Side::Peer, Access::Write) => Servers::redis(1, work)?,
                _ => Servers::redis_with(1, work, &[])?,
            };
            let (port, keys) = (servers.ports[0], u64::from(KEYS));
            redis::cases::fill_with(&mut Client::connect(port)?, "key", 0..keys, &value)?;
            let send = |requests: f64| {
                let flags = format!("-c {} -r {keys} -n {requests:.0}", self.clients);
                redis::cases::benchmark_with(port, &flags, &command).map(|(rate, _)| rate)
            };
            // redis-benchmark has no time limit, so each call gets about half of the remaining time.
            let mut rate = send(200.0 * f64::from(self.clients))?;
            let (mut requests, mut seconds) = (0.0, 0.0);
            while seconds < f64::from(self.seconds) {
                let part = (rate * (f64::from(self.seconds) - seconds + 1.0) / 2.0).ceil();
                rate = send(part)?;
                seconds += part / rate;
                requests += part;
            }
            Ok(requests / seconds)
        })
    }

    /// One client waits for each record's acknowledgement. Several send batches.
    pub fn kafka(&self) -> Result<Rates> {
        use broker::System::{Kafka, KafkaSync, Synod};
        let options = Parser::parse_from(["kafka", "--producers", &self.clients.to_string()]);
        let generator = Generator::build(&options, self.work)?;
        let run = |broker: &Broker| {
            if self.clients == 1 {
                let mut client = clients::connect(Protocol::Kafka, broker.address)?;
                return repeat(self.time(), &mut |_| client(Access::Write));
            }
            let name = format!("report-{}", fastrand::u32(..));
            let topic = Topic { name, partitions: 4, record_bytes: 100 };
            let generate = |action| generator.run_at(broker.address, &topic, action);
            generate(Action::Create)?;
            let produced = generate(Action::Produce { seconds: self.seconds.into() })?;
            generate(Action::Delete)?;
            broker.rest(Duration::from_secs(2))?;
            Ok(produced.per_second())
        };
        let warmed_up = |system| {
            let broker = Broker::start_in(system, self.synod, self.work)?;
            run(&broker).map(|_| broker)
        };
        let (syncing, default) = (warmed_up(KafkaSync)?, warmed_up(Kafka)?);
        self.alternate(THREE_SIDES, &mut |side, work| match side {
            Side::Peer => run(&syncing),
            Side::Synod => run(&Broker::start_in(Synod, self.synod, work)?),
            Side::DefaultPeer => run(&default),
        })
    }

    pub fn s3_put(&self) -> Result<Rates> {
        self.alternate(TWO_SIDES, &mut |side, work| {
            let (_process, address) = if side == Side::Synod {
                let programs = Programs { synod: self.synod, weed: &peers::weed(), work };
                let store = Store::start_s3(store::System::Synod, programs)?;
                (store.process, store.address)
            } else {
                minio::start(work)?
            };
            std::thread::scope(|scope| {
                let start = |client| scope.spawn(move || self.put_objects(address, client));
                let clients = Vec::from_iter((0..self.clients).map(start));
                clients.into_iter().map(|own| own.join().expect("a client does not panic")).sum()
            })
        })
    }

    fn put_objects(&self, address: SocketAddr, client: u32) -> Result<f64> {
        let mut connection = Connection::open(address)?;
        repeat(self.time(), &mut |count| {
            let number = count * self.clients + client;
            connection.put_bytes(&format!("/bench/{number}"), &object(number))
        })
    }

    pub fn sql(&self, workload: Workload) -> Result<Rates> {
        let options = Parser::parse_from(["sql", "--threads", &self.clients.to_string()]);
        let deployment = Deployment::start(2, self.synod, self.work)?;
        deployment.sql(&["shard", "sbtest1", "--by", "id % 2"])?;
        let haproxy = Server::haproxy(deployment.plain(), &self.work.fresh("haproxy")?)?;
        let proxies = [&haproxy, &deployment.node];
        proxies.iter().try_for_each(|proxy| sysbench::prepare(&options, proxy.endpoint))?;
        self.alternate(TWO_SIDES, &mut |side, _| {
            Ok(workload.run(&options, proxies[side as usize], self.seconds)?.per_second)
        })
    }

    pub fn gateway(&self) -> Result<Rates> {
        let services = Services::start(self.synod, self.work)?;
        self.alternate(TWO_SIDES, &mut |side, _| {
            let proxy = services.start_proxy([Proxy::Nginx, Proxy::Synod][side as usize], false)?;
            let load =
                format!("-t1 -c{} -d{} http://{}/", self.clients, self.seconds, proxy.address);
            gateway::loads::wrk(&load, &services.folder).map(|(_, rate, _)| rate)
        })
    }

    pub fn job(&self, name: Name) -> Result<Rates> {
        let job = BesideDuckDb::prepare(name, self.input_mb.into(), self.synod, self.work)?;
        // The output of a word count is too small for its sync to matter.
        let sides = if name == Name::Wordcount { TWO_SIDES } else { THREE_SIDES };
        self.alternate(sides, &mut |side, work| {
            let seconds = match side {
                Side::Peer => job.synced_duckdb_seconds(work)?,
                Side::Synod => job.synod_seconds(work)?,
                Side::DefaultPeer => job.duckdb_seconds(work)?,
            };
            Ok(f64::from(self.input_mb) / seconds)
        })
    }

    /// Each run gets an empty directory, and a disk without pending writes.
    fn alternate(
        &self,
        sides: &[Side],
        run: &mut dyn FnMut(Side, &WorkDir) -> Result<f64>,
    ) -> Result<Rates> {
        alternate(sides, self.runs, self.saved, &mut |side| {
            rustix::fs::syncfs(File::open(&self.work.kept)?)?;
            run(side, &WorkDir::new(Some(&self.work.kept))?)
        })
    }

    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds.into())
    }
}

/// Passes the number of earlier requests. Returns the requests per second.
fn repeat(time: Duration, request: &mut dyn FnMut(u32) -> Result<()>) -> Result<f64> {
    let (started_at, mut count) = (Instant::now(), 0);
    while started_at.elapsed() < time {
        request(count)?;
        count += 1;
    }
    Ok(f64::from(count) / started_at.elapsed().as_secs_f64())
}

fn object(number: u32) -> [u8; 4096] {
    let mut contents = [0; 4096];
    fastrand::Rng::with_seed(number.into()).fill(&mut contents);
    contents
}

const KEYS: u32 = 100_000;

//! What a client writes to each API, and how it reads that back. `writers.rs` runs the clients.
//!
//! A client numbers its writes and never repeats one. Each workload stores the number, so that a read
//! afterwards shows whether that write was applied, and for appends and increments how many times.

mod consul;
mod coordination;
mod etcd;
mod files;
mod mysql;
mod redis;
mod tables;
mod target;
mod topics;

use synod_testkit::{TIMEOUT, wait_for};

use super::cluster::{Cluster, NODES};
use crate::sql_support::Server;
pub use target::Target;

pub const TABLE: &str = "orders";

pub trait Workload: Send {
    fn write(&mut self, to: &Target, number: usize) -> Outcome;

    /// Returns the number of each write once for every time that it was applied.
    fn read(&self, from: &Target, writes: usize) -> Vec<usize>;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Acknowledged,
    /// The server reported that it did not apply the write, or the write was never sent.
    Rejected,
    Unknown,
}

impl Outcome {
    fn of<T>(reply: Result<T, Outcome>) -> Outcome {
        reply.err().unwrap_or(Outcome::Acknowledged)
    }
}

/// A workload's name and constructor. Its clients are named `NAME-NODE`.
pub type Kind = (&'static str, fn() -> Box<dyn Workload>);

/// Creates what the workloads for etcd, tables and Redis need, and returns them.
pub fn prepare_basic(cluster: &Cluster) -> Vec<Kind> {
    cluster.released_cli(0, "table create redis --slots 4");
    cluster.released_cli(0, &format!("table create {TABLE} --partitions 3 --consensus paxos"));
    vec![
        ("etcd", || Box::<etcd::Keys>::default()),
        ("rows", || Box::new(tables::Rows)),
        ("redis-counters", || Box::<redis::Counters>::default()),
        ("redis-scripts", || Box::<redis::Scripts>::default()),
    ]
}

/// The same for every API of 9d10359.
pub fn prepare_all(cluster: &Cluster, database: &Server) -> Vec<Kind> {
    for command in [
        "tables create sales --partitions 2",
        "tables create totals --partitions 1",
        "topics create sold --partitions 1",
        "topics create posted --partitions 2",
        "feeds create sales --table sales --topic changes",
        "tasks partitions mails 2",
    ] {
        cluster.released_cli(0, command);
    }
    for node in 0..NODES {
        cluster.released_cli(0, &format!("topics create kafka-records-{node} --partitions 1"));
    }
    wait_for("the bucket", TIMEOUT, || files::create_bucket(&cluster.address(0)).then_some(()));
    mysql::prepare(cluster, database);
    let further: &[Kind] = &[
        ("sales", || Box::new(tables::Sales)),
        ("kafka-records", || Box::new(topics::KafkaRecords)),
        ("kafka-offsets", || Box::new(topics::KafkaOffsets)),
        ("http-records", || Box::new(topics::HttpRecords)),
        ("s3", || Box::new(files::Objects)),
        ("files", || Box::new(files::Files)),
        ("consul-keys", || Box::new(consul::Keys)),
        ("consul-services", || Box::new(consul::Services)),
        ("tasks", || Box::new(coordination::Tasks)),
        ("counters", || Box::new(coordination::Counters)),
        ("ids", || Box::new(coordination::Ids)),
        ("locks", || Box::<coordination::Locks>::default()),
        ("mysql", || Box::<mysql::Transactions>::default()),
    ];
    [&prepare_basic(cluster), further].concat()
}

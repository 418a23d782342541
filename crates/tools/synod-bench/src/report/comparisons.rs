//! The comparisons of the report, in the order of its table.

use anyhow::Result;

use super::loads::Bench;
use super::runs::Rates;
use crate::kv::requests::Load;
use crate::mapreduce::workloads::Name;
use crate::one_client::clients::Access::{Read, Write};
use crate::peers::Peer::{self, DuckDb, Etcd, Haproxy, Kafka, Minio, Nginx, Valkey};
use crate::sql::sysbench::Workload::{PointSelect, ReadWrite};

pub struct Comparison {
    pub name: &'static str,
    pub title: &'static str,
    pub peer: Peer,
    /// Each is a row of the table. A job has 0.
    pub clients: &'static [u32],
    pub measure: fn(&Bench<'_>) -> Result<Rates>,
}

pub const COMPARISONS: &[Comparison] = &[
    compare("etcd-put", "etcd put", Etcd, &[1, 64], |bench| bench.etcd(Load::Put, 1)),
    compare("etcd-get", "etcd get", Etcd, &[64], |bench| bench.etcd(Load::Get, 1)),
    compare("etcd-cluster", "etcd put on 3 nodes", Etcd, &[64], |bench| bench.etcd(Load::Put, 3)),
    compare("redis-set", "Redis SET", Valkey, &[1, 50], |bench| bench.redis(Write)),
    compare("redis-get", "Redis GET", Valkey, &[1, 50], |bench| bench.redis(Read)),
    compare("kafka", "Kafka produce", Kafka, &[1, 4], |bench| bench.kafka()),
    compare("s3-put", "S3 PUT", Minio, &[1, 16], |bench| bench.s3_put()),
    compare("sql-select", "SQL SELECT", Haproxy, &[1], |bench| bench.sql(PointSelect)),
    compare("sql-transaction", "SQL transaction", Haproxy, &[8], |bench| bench.sql(ReadWrite)),
    compare("gateway", "Gateway GET", Nginx, &[1, 64], |bench| bench.gateway()),
    compare("wordcount", "Word count", DuckDb, &[0], |bench| bench.job(Name::Wordcount)),
    compare("sort", "Sort", DuckDb, &[0], |bench| bench.job(Name::Sort)),
];

const fn compare(
    name: &'static str,
    title: &'static str,
    peer: Peer,
    clients: &'static [u32],
    measure: fn(&Bench<'_>) -> Result<Rates>,
) -> Comparison {
    Comparison { name, title, peer, clients, measure }
}

//! What a client writes to each API, and how it reads and deletes that. The upgrade tests and the fault
//! search share these workloads.
//!
//! A client numbers its writes and never repeats one. Each workload stores the number, so that a read
//! afterwards shows whether that write was applied, and for appends and increments how many times.
//! A request that the node does not serve is a [`Failure`]. A wrong answer is a panic.

mod address;
mod catalog;
mod client;
mod consul;
mod coordination;
mod etcd;
mod files;
mod gateway;
mod kafka_transactions;
mod login;
mod mysql;
mod overwrites;
mod redis;
mod settings;
mod tables;
mod target;
mod topics;
mod workflows;
mod writers;

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use synod_testkit::TIMEOUT;

use crate::sql_support::Server;
pub use address::{Address, PROTOCOLS};
pub use client::{Client, in_parallel};
pub use gateway::Backend;
pub use login::Login;
pub use mysql::{connect as connect_to_mysql, prepare as prepare_mysql};
pub use overwrites::OVERWRITTEN_KEYS;
use overwrites::Overwrites;
pub use redis::connect as connect_to_redis;
pub use target::Target;
pub use topics::connect as connect_to_kafka;
pub use writers::Writers;

pub const TABLE: &str = "orders";

pub trait Workload: Send {
    fn write(&mut self, to: &Target, number: usize) -> Result<()>;

    /// Returns the number of each write once for every time that it was applied. It may return
    /// numbers that were not asked for.
    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>>;

    /// Deletes the oldest writes, whether or not they were applied. It is repeated after a failure.
    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()>;
}

pub type Result<T> = std::result::Result<T, Failure>;

#[derive(Clone, Debug)]
pub struct Failure {
    /// The server reported that it did not apply the request, or the request was never sent.
    pub is_rejected: bool,
    pub message: String,
}

impl Failure {
    pub fn rejected(cause: impl Debug) -> Failure {
        Failure { is_rejected: true, ..Failure::unknown(cause) }
    }

    pub fn unknown(cause: impl Debug) -> Failure {
        Failure { is_rejected: false, message: format!("{:.900}", format!("{cause:?}")) }
    }
}

/// Returns the first success, or the last failure after `timeout`.
pub fn retry<T>(timeout: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < timeout => {
                thread::sleep(Duration::from_millis(30) + started.elapsed() / 10);
            }
            result => return result,
        }
    }
}

/// Fails the test with the last failure unless `attempt` succeeds in time.
#[track_caller]
pub fn eventually<T>(what: &str, attempt: impl FnMut() -> Result<T>) -> T {
    match retry(TIMEOUT, attempt) {
        Ok(value) => value,
        Err(failure) => panic!("waited in vain for {what}: {}", failure.message),
    }
}

/// For reads of two places that a write in progress has not both reached.
fn require_equal<T: PartialEq + Debug>(what: &str, left: T, right: T) -> Result<()> {
    if left == right { Ok(()) } else { Err(Failure::unknown((what, left, right))) }
}

#[derive(Clone, Copy)]
pub struct Kind {
    pub name: &'static str,
    /// Its row in the table of features in ARCHITECTURE.md.
    pub feature: &'static str,
    create: fn() -> Box<dyn Workload>,
}

impl Kind {
    pub fn all() -> Vec<Kind> {
        [BASIC, FURTHER, ADMINISTRATIVE].concat()
    }

    pub fn named(name: &str) -> Kind {
        Kind::all().into_iter().chain(OVERWRITES).find(|kind| kind.name == name).expect(name)
    }
}

const fn kind<W: Workload + Default + 'static>(name: &'static str, feature: &'static str) -> Kind {
    Kind { name, feature, create: || Box::<W>::default() }
}

const BASIC: &[Kind] = &[
    kind::<etcd::Keys>("etcd", "Key-value store"),
    kind::<tables::Rows>("rows", "Tables"),
    kind::<redis::Strings>("redis-strings", "Redis"),
    kind::<redis::Counters>("redis-counters", "Redis"),
    kind::<redis::Scripts>("redis-scripts", "Redis"),
];

const FURTHER: &[Kind] = &[
    kind::<tables::Sales>("sales", "Outboxes, feeds"),
    kind::<topics::KafkaRecords>("kafka-records", "Topics"),
    kind::<topics::KafkaOffsets>("kafka-offsets", "Topics"),
    kind::<topics::HttpRecords>("http-records", "Topics"),
    kind::<files::Objects>("s3", "Files, S3"),
    kind::<files::Files>("files", "Files, S3"),
    kind::<consul::Keys>("consul-keys", "Service discovery"),
    kind::<consul::Services>("consul-services", "Service discovery"),
    kind::<coordination::Tasks>("tasks", "Locks, counters, tasks"),
    kind::<coordination::Counters>("counters", "Locks, counters, tasks"),
    kind::<coordination::Ids>("ids", "Locks, counters, tasks"),
    kind::<coordination::Locks>("locks", "Locks, counters, tasks"),
    kind::<mysql::Transactions>("mysql", "MySQL sharding"),
];

const ADMINISTRATIVE: &[Kind] = &[
    kind::<redis::Counters>("merging", "Sites"),
    kind::<tables::Holds>("holds", "Tables"),
    kind::<tables::Steps>("steps", "Tables"),
    kind::<workflows::Runs>("runs", "Workflows"),
    kind::<gateway::Routes>("routes", "Gateway"),
    kind::<files::BucketSettings>("s3-settings", "Files, S3"),
    kind::<files::Jobs>("jobs", "MapReduce"),
    Kind { name: "mesh", feature: "Gateway", create: || Box::new(settings::MESH_RULES) },
    Kind { name: "alerts", feature: "Console, alerts", create: || Box::new(settings::ALERT_RULES) },
    Kind { name: "roles", feature: "Key-value store", create: || Box::new(settings::ROLES) },
];

/// Only the trials of restored moments run these. The transactions need the topics `debits` and `credits`.
pub const KAFKA_TRANSACTIONS: Kind =
    kind::<kafka_transactions::Transfers>("kafka-transactions", "Topics");
pub const CATALOG: Kind = kind::<catalog::Tables>("catalog", "Tables");

/// Only the soak test runs this one.
pub const TABLES_AND_TOPICS: Kind = kind::<catalog::TablesAndTopics>("names", "Tables");

/// The trials of exhaustion and the soak test run these. They cannot tell which moment a restore has.
pub const OVERWRITES: [Kind; 4] = [
    Kind {
        name: "overwritten-rows",
        feature: "Tables",
        create: || Overwrites::boxed(overwrites::ROWS),
    },
    Kind {
        name: "overwritten-redis",
        feature: "Redis",
        create: || Overwrites::boxed(overwrites::REDIS),
    },
    Kind {
        name: "overwritten-s3",
        feature: "Files, S3",
        create: || Overwrites::boxed(overwrites::S3),
    },
    Kind {
        name: "overwritten-consul",
        feature: "Service discovery",
        create: || Overwrites::boxed(overwrites::CONSUL),
    },
];

/// Runs a command of the cluster's release.
type Cli<'a> = &'a dyn Fn(&str) -> String;

/// Creates what the workloads for etcd, tables and Redis need, and returns them. Every release has these.
pub fn prepare_basic(cli: Cli) -> Vec<Kind> {
    cli("table create redis --slots 4");
    cli(&format!("table create {TABLE} --partitions 3 --consensus paxos"));
    BASIC.to_vec()
}

/// The same for every API that applications write to, with up to three clients of each kind.
pub fn prepare_apis(cli: Cli, address: &Address, database: &Server) -> Vec<Kind> {
    cli("tables create sales --partitions 2");
    cli("tables create totals --partitions 1");
    let topics = ["sold", "changes", "posted --partitions 2"].map(str::to_owned);
    for topic in topics.into_iter().chain((0..3).map(|client| format!("kafka-records-{client}"))) {
        cli(&format!("topics create {topic} --config segment.bytes=4194304"));
    }
    cli("feeds create sales --table sales --topic changes");
    cli("tasks partitions mails 2");
    create_bucket(address);
    mysql::prepare(cli, address, database);
    [&prepare_basic(cli), FURTHER].concat()
}

/// Creates what the workloads for S3 need.
pub fn create_bucket(address: &Address) {
    if let Some(login) = &address.login {
        let key = address.objects("access-keys create root --json").remove(0);
        let key =
            ["access_key_id", "secret_access_key"].map(|name| target::text(&key, name).into());
        login.access_key.set(key).expect("the workloads are prepared once");
    }
    eventually("the bucket", || address.s3_request("PUT", "/bucket", ""));
}

/// Creates a team, which creates what its workloads need. Returns them, and the node as the team uses it.
pub fn prepare_team(root: &Address, name: &str) -> (Vec<Kind>, Address) {
    let created = root.objects(&format!("teams create {name} --quota 10GiB --json")).remove(0);
    let (login, mut team) = (root.login.as_ref().expect("teams need users"), root.clone());
    team.secure(&Arc::new(login.of_team(&created)));
    for table in ["orders --partitions 3 --consensus paxos", "sales --partitions 2", "totals"] {
        team.cli(&format!("tables create {name}--{table}"));
    }
    for topic in ["sold", "changes", "posted --partitions 2", "kafka-records-0", "kafka-records-1"]
    {
        team.cli(&format!("topics create {name}--{topic} --config segment.bytes=4194304"));
    }
    team.cli(&format!("tasks partitions {name}--mails 2"));
    eventually("the bucket", || team.s3_request("PUT", &format!("/{name}--bucket"), ""));
    root.cli(&format!("feeds create {name}-sales --table {name}--sales --topic {name}--changes"));
    let mut kinds = Kind::all();
    kinds.retain(|kind| !OF_THE_OPERATOR.contains(&kind.name));
    (kinds, team)
}

/// A team has no part in the features of these workloads.
const OF_THE_OPERATOR: [&str; 6] = ["mysql", "merging", "routes", "mesh", "alerts", "roles"];

/// Like [`prepare_apis`], for every feature.
pub fn prepare_all(address: &Address, database: &Server) -> Vec<Kind> {
    prepare_apis(&|command| address.cli(command), address, database);
    address.cli("sites init paris --prefix merging-");
    Kind::all()
}

//! The usual alternative: MariaDB with an outbox table, and a relay that polls it and produces to Kafka.
//!
//! Both servers sync before they acknowledge. The rest favors them: an order is one call of a procedure that
//! locks the stock last, nothing is written to the binlog, nobody consumes, and the relay may deliver twice.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::{OrderOptions, VALUE_BYTES};
use crate::kafka::broker::{Broker, System};
use crate::process::Process;
use crate::sql::deployment::Server;
use crate::sql::endpoint::{PASSWORD, USER};
use crate::work_dir::{WorkDir, output};

pub struct OutboxShop {
    database: Server,
    kafka: Broker,
    folder: PathBuf,
}

impl OutboxShop {
    /// Includes a run that warms up Java's compiler.
    pub fn start(options: &OrderOptions, work: &WorkDir) -> Result<Self> {
        let folder = work.fresh("outbox")?;
        fs::write(folder.join("orders.lua"), include_str!("orders.lua"))?;
        let database = Server::mariadb(&work.fresh("mariadb")?)?;
        let kafka = Broker::start_in(System::KafkaSync, Path::new(""), work)?;
        let shop = OutboxShop { database, kafka, folder };
        shop.measure(options, 1000).and(Ok(shop))
    }

    /// Returns the orders per second.
    pub fn measure(&self, options: &OrderOptions, items: u64) -> Result<f64> {
        let endpoint = self.database.endpoint;
        endpoint.query(&include_str!("schema.sql").replace("ITEMS", &items.to_string()))?;
        let arguments = [
            "-c".into(),
            include_str!("relay.py").into(),
            endpoint.url(),
            self.kafka.address.to_string(),
        ];
        let (python, log) = (crate::peers::python(), self.folder.join("relay.log"));
        let mut relay = Process::start(&python, &arguments, log, Stdio::piped())?;
        relay.wait_for_output("ready")?;
        let started_at = Instant::now();
        output(Command::new("sysbench").arg(self.folder.join("orders.lua")).args([
            format!("--mysql-host={}", endpoint.address.ip()),
            format!("--mysql-port={}", endpoint.address.port()),
            format!("--mysql-db={}", endpoint.database),
            format!("--mysql-user={USER}"),
            format!("--mysql-password={PASSWORD}"),
            format!("--threads={}", options.clients),
            format!("--time={}", options.seconds),
            format!("--items={items}"),
            format!("--bytes={VALUE_BYTES}"),
            "run".into(),
        ]))?;
        while !endpoint.query("DO SLEEP(0.02); SELECT 1 FROM outbox LIMIT 1")?.is_empty() {
            ensure!(!relay.has_ended(), "the relay has stopped: {}", relay.log_tail());
        }
        let seconds = started_at.elapsed().as_secs_f64();
        Ok(endpoint.query("SELECT COUNT(*) FROM orders")?.trim().parse::<f64>()? / seconds)
    }
}

//! `INFO`: this node's connections and the data of all partitions. It does not create the table.

use bytes::Bytes;
use futures_util::future::try_join_all;
use synod_resp::limits::DATABASES;
use synod_resp::partition::{Answer, PartitionStats, Request};
use synod_resp::{REDIS_VERSION, Reply, VALKEY_VERSION};
use synod_tables::TableError;

use super::info_sections::{self as sections, Partitions};
use super::{Session, is};
use crate::partition_client::{CommandError, PartitionClient};
use crate::{Address, RedisMode, locked};

impl Session<'_> {
    pub(super) async fn info(&mut self, asked: &[Bytes]) -> Result<Reply, CommandError> {
        // These sections are available without a leader, and while a long command runs.
        let is_local = |word: &Bytes| LOCAL_SECTIONS.iter().any(|name| is(word, name));
        let is_local = !asked.is_empty() && asked.iter().all(is_local);
        let has_data =
            !is_local && !matches!(self.service.table().await, Err(TableError::NoSuchTable(_)));
        let (all, synced_replicas) = match has_data {
            false => (Vec::new(), 0),
            true => (
                partition_stats(&self.partition_client().await?, Vec::new()).await?,
                self.synced_replicas().await?,
            ),
        };
        // In cluster mode, clients add up the key counts of the masters.
        let (mut own, master) = (all.clone(), if is_local { None } else { self.master().await? });
        if all.len() > 1 {
            let partition_client = self.partition_client().await?;
            let partitions = self.own_partitions(&partition_client).await?;
            own = partitions.iter().filter_map(|index| all.get(*index as usize)).cloned().collect();
        }
        let replication = match master {
            None => format!("role:master\nconnected_slaves:{synced_replicas}\n"),
            Some(Address { host, port, .. }) => format!(
                "role:slave\nmaster_host:{host}\nmaster_port:{port}\nmaster_link_status:up\n\
                 connected_slaves:0\n"
            ),
        };
        let named = |name: &str| asked.iter().any(|word| is(word, name));
        let is_wanted = |section: &str| {
            let is_default = (asked.is_empty() || named("default"))
                && !matches!(section, "Commandstats" | "Latencystats");
            is_default || named(section) || named("all") || named("everything")
        };
        let mut sections = Vec::from(self.sections(&all, &own, replication));
        if Partitions(&all).sum("is_site") > 0 && is_wanted("Sites") {
            sections.push(("Sites", self.site_info().await?));
        }
        let wanted = sections.into_iter().filter(|(name, _)| is_wanted(name));
        let texts = wanted.map(|(name, lines)| format!("# {name}\n{lines}").replace('\n', "\r\n"));
        Ok(Reply::text(Vec::from_iter(texts).join("\r\n")))
    }

    fn sections(
        &self,
        all: &[PartitionStats],
        own: &[PartitionStats],
        replication: String,
    ) -> [(&'static str, String); 12] {
        let (sums, process) = (Partitions(all), self.host.process_stats());
        let mut stats = locked(&self.service.stats).commands.clone();
        all.iter().for_each(|reported| stats.add(&reported.script_stats));
        let percentiles = locked(&self.service.stats).histograms.percentile_lines();
        let [server, files] = [self.host.info(), self.host.persistence()].map(sections::lines);
        let saving = format!("loading:0\naof_enabled:1\n{files}aof_rewrite_in_progress:0\n");
        let mode = self.mode_name();
        let identity = sections::lines([
            ("redis_version", REDIS_VERSION),
            ("server_name", "valkey"),
            ("valkey_version", VALKEY_VERSION),
            ("redis_mode", mode),
            ("server_mode", mode),
        ]);
        let is_cluster = match self.mode {
            RedisMode::Auto => all.len() > 1,
            RedisMode::Standalone => false,
            RedisMode::Cluster => true,
        };
        [
            ("Server", identity + &server),
            ("Clients", sections::clients(&self.service)),
            ("Memory", sections::memory(sums, process)),
            ("Persistence", sums.lines(&["rdb_changes_since_last_save"]) + &saving),
            ("Stats", sections::stats(&self.service, sums, stats.errors())),
            ("Replication", replication),
            ("CPU", process.map(sections::cpu).unwrap_or_default()),
            ("Latencystats", percentiles),
            ("Commandstats", stats.command_lines()),
            ("Errorstats", stats.error_lines()),
            ("Cluster", format!("cluster_enabled:{}\n", u8::from(is_cluster))),
            ("Keyspace", (0..DATABASES as usize).filter_map(|db| database_line(own, db)).collect()),
        ]
    }

    /// The number of followers that are guaranteed to have every committed write.
    pub(super) async fn synced_replicas(&mut self) -> Result<usize, CommandError> {
        let table = self.partition_client().await?.table;
        Ok(table.partitions.iter().map(|partition| partition.nodes.len() / 2).min().unwrap_or(0))
    }
}

fn database_line(all: &[PartitionStats], db: usize) -> Option<String> {
    let counts = all.iter().filter_map(|reported| reported.keys.get(db));
    let (keys, expiring) = counts.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    // Older monitoring tools reject a line with a fourth field.
    let hashes = match Partitions(all).sum(&format!("db{db}_volatile_hashes")) {
        0 => String::new(),
        count => format!(",keys_with_volatile_items={count}"),
    };
    (keys > 0).then(|| format!("db{db}:keys={keys},expires={expiring},avg_ttl=0{hashes}\n"))
}

/// Applies `settings` in every partition and returns the statistics of each.
pub(super) async fn partition_stats(
    partition_client: &PartitionClient,
    settings: Vec<(String, String)>,
) -> Result<Vec<PartitionStats>, CommandError> {
    let request = |partition| partition_client.call(partition, Request::Stats(settings.clone()));
    let answers =
        try_join_all(Vec::from_iter((0..partition_client.partitions()).map(request))).await;
    let reported = |answer| {
        if let Answer::Stats(it) = answer { Ok(it) } else { Err(CommandError::unexpected()) }
    };
    answers.map_err(CommandError::into_retryable)?.into_iter().map(reported).collect()
}

const LOCAL_SECTIONS: [&str; 4] = ["server", "clients", "cpu", "latencystats"];

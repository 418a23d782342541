//! `INFO`: of connections this node's, of data all partitions'. It does not make the table.

use bytes::Bytes;
use futures_util::future::try_join_all;
use synod_resp::limits::DATABASES;
use synod_resp::partition::{Answer, Ask, Facts};
use synod_resp::{REDIS_VERSION, Reply};
use synod_tables::TableError;

use super::{Session, is};
use crate::courier::{Courier, Trouble};
use crate::{Address, RedisMode, locked};

impl Session<'_> {
    pub(super) async fn info(&mut self, asked: &[Bytes]) -> Result<Reply, Trouble> {
        let (all, copies) = match self.front.router.keyspace(false).await {
            Err(TableError::NoSuchTable(_)) => (Vec::new(), 0),
            _ => (facts(&self.courier().await?, Vec::new()).await?, self.copies().await?),
        };
        // In cluster mode, clients add up the key counts of the masters.
        let (mut own, master) = (all.clone(), self.master().await?);
        if all.len() > 1 {
            let courier = self.courier().await?;
            let partitions = self.own_partitions(&courier).await?;
            own = partitions.iter().filter_map(|index| all.get(*index as usize)).cloned().collect();
        }
        let replication = match master {
            None => format!("role:master\nconnected_slaves:{copies}\n"),
            Some(Address { host, port, .. }) => format!(
                "role:slave\nmaster_host:{host}\nmaster_port:{port}\nmaster_link_status:up\n\
                 connected_slaves:0\n"
            ),
        };
        let named = |name: &str| asked.iter().any(|word| is(word, name));
        let is_wanted = |section: &str| {
            let is_usual = (asked.is_empty() || named("default")) && section != "Commandstats";
            is_usual || named(section) || named("all") || named("everything")
        };
        let sections = self.sections(&all, &own, replication);
        let wanted = sections.into_iter().filter(|(name, _)| is_wanted(name));
        let texts = wanted.map(|(name, lines)| format!("# {name}\n{lines}").replace('\n', "\r\n"));
        Ok(Reply::text(Vec::from_iter(texts).join("\r\n")))
    }

    fn sections(
        &self,
        all: &[Facts],
        own: &[Facts],
        replication: String,
    ) -> [(&'static str, String); 10] {
        let sum = |name: &str| -> u64 {
            all.iter()
                .flat_map(|one| &one.counts)
                .filter(|one| one.0 == name)
                .map(|one| one.1)
                .sum()
        };
        let sums =
            |names: &[&str]| String::from_iter(names.iter().map(|n| format!("{n}:{}\n", sum(n))));
        let (counts, mut stats) = (self.front.counts(), locked(&self.front.stats).clone());
        all.iter().for_each(|facts| stats.add(&facts.of_scripts));
        let mut settings = all.iter().flat_map(|facts| &facts.settings);
        let quota = settings.find(|one| one.0 == "maxmemory").map_or("0", |one| &one.1);
        let server =
            String::from_iter(self.host.info().iter().map(|(n, is)| format!("{n}:{is}\n")));
        let memory =
            sums(&["used_memory", "used_memory_lua", "used_disk", "number_of_cached_scripts"]);
        let human = format!("used_memory_human:{:.2}M", sum("used_memory") as f64 / 1_048_576.0);
        let (open, blocked, commands) = (counts.connections, counts.blocked, counts.commands);
        let totals = format!(
            "total_commands_processed:{commands}\ntotal_error_replies:{}\n",
            stats.errors()
        );
        let saving =
            "loading:0\naof_enabled:1\nrdb_bgsave_in_progress:0\naof_rewrite_in_progress:0\n";
        let mode = self.mode_name();
        let is_cluster = match self.mode {
            RedisMode::Auto => all.len() > 1,
            RedisMode::Standalone => false,
            RedisMode::Cluster => true,
        };
        [
            ("Server", format!("redis_version:{REDIS_VERSION}\nredis_mode:{mode}\n{server}")),
            ("Clients", format!("connected_clients:{open}\nblocked_clients:{blocked}\n")),
            (
                "Memory",
                format!("{memory}{human}\nmaxmemory:{quota}\nmaxmemory_policy:noeviction\n"),
            ),
            ("Persistence", sums(&["rdb_changes_since_last_save"]) + saving),
            (
                "Stats",
                totals + &sums(&["expired_keys"]) + "evicted_keys:0\nmigrate_cached_sockets:0\n",
            ),
            ("Replication", replication),
            ("Commandstats", stats.command_lines()),
            ("Errorstats", stats.error_lines()),
            ("Cluster", format!("cluster_enabled:{}\n", u8::from(is_cluster))),
            ("Keyspace", (0..DATABASES as usize).filter_map(|db| database_line(own, db)).collect()),
        ]
    }

    /// So many replicas beside the leader's have every write that was acknowledged.
    pub(super) async fn copies(&mut self) -> Result<usize, Trouble> {
        let table = self.courier().await?.table;
        Ok(table.partitions.iter().map(|partition| partition.nodes.len() / 2).min().unwrap_or(0))
    }
}

fn database_line(all: &[Facts], db: usize) -> Option<String> {
    let counts = all.iter().filter_map(|facts| facts.keys.get(db));
    let (keys, expiring) = counts.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    (keys > 0).then(|| format!("db{db}:keys={keys},expires={expiring},avg_ttl=0\n"))
}

/// Of every partition, after it has taken these settings.
pub(super) async fn facts(
    courier: &Courier,
    settings: Vec<(String, String)>,
) -> Result<Vec<Facts>, Trouble> {
    let ask = |place| courier.call(place, Ask::Facts(settings.clone()));
    let answers = try_join_all(Vec::from_iter((0..courier.partitions()).map(ask))).await;
    let facts =
        |answer| if let Answer::Facts(it) = answer { Ok(it) } else { Err(Trouble::unexpected()) };
    answers.map_err(Trouble::harmless)?.into_iter().map(facts).collect()
}

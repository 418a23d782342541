//! `synod tables list` and `show`. A figure that no replica has told is `?`, never 0.

use std::io::Write;

use clap::Args;
use serde_json::json;
use synod::ConsensusProtocol;
use synod::client::Remote;
use synod::tables::{ConsensusReport, GroupStatus, Scheme, Settings, Summary, Table, Tables};
use synod_base::readable::counted;

use super::Named;
use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::consensus::describe;
use crate::cli::deleted::{self, Kind};
use crate::cli::output::{count, print_table, size};
use crate::cli::partitions::{heading, keys_of, names, voters};

/// List the tables
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod tables list")]
pub struct List {
    /// List the deleted tables that can be undeleted
    #[arg(long)]
    deleted: bool,
    /// Print one JSON object per table
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Show a table's settings and partitions
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod tables describe users")]
pub struct Show {
    /// Print one JSON object per partition
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    named: Named,
}

impl List {
    pub async fn run(self) -> Outcome {
        if self.deleted {
            return deleted::list(Kind::Table, &self.cluster, self.json).await;
        }
        let remote = self.cluster.connect()?;
        let (overview, report) =
            (remote.visible_overview().await?, consensus_report(&remote).await);
        let (standings, mut out) = (overview.group_statuses(), std::io::stdout().lock());
        let mut lines = heading("TABLE BY PARTITIONS REPLICAS ROWS SIZE CONSENSUS");
        let tables = overview.catalog.tables.iter().filter(|table| !table.is_internal());
        for Table { name, settings, partitions, .. } in tables {
            let sum = |of: fn(Summary) -> u64| -> Option<u64> {
                partitions.iter().map(|one| Some(of(standings.get(&one.group)?.summary()))).sum()
            };
            let (rows, bytes) = (sum(|one| one.rows), sum(|one| one.bytes));
            let consensus = report.as_ref().and_then(|report| report.table(name));
            if self.json {
                let object = json!({
                    "name": name, "by": by(settings), "partitions": partitions.len(),
                    "replicas": settings.replicas, "rows": rows, "bytes": bytes,
                    "consensus": consensus.map(|own| own.desired.name()),
                });
                writeln!(out, "{object}")?;
            }
            lines.push(vec![
                name.clone(),
                by(settings).into(),
                partitions.len().to_string(),
                settings.replicas.to_string(),
                rows.map_or("?".into(), count),
                bytes.map_or("?".into(), size),
                consensus.map_or("?".into(), describe),
            ]);
        }
        if !self.json {
            print_table(&mut out, &lines)?;
        }
        Ok(())
    }
}

impl Show {
    pub async fn run(self) -> Outcome {
        let remote = self.named.cluster.connect()?;
        let (overview, report) =
            (remote.visible_overview().await?, consensus_report(&remote).await);
        let table = overview.catalog.table(&self.named.table)?;
        let consensus = report.as_ref().and_then(|report| report.table(&table.name));
        let (standings, mut out) = (overview.group_statuses(), std::io::stdout().lock());
        let mut lines = heading("PARTITION KEYS LEADER NODES ROWS SIZE CONSENSUS");
        for (place, partition) in table.partitions.iter().enumerate() {
            let standing = standings.get(&partition.group);
            let leader = standing.filter(|one| one.report.leads).map(|one| one.node);
            let (rows, bytes) =
                standing.map(GroupStatus::summary).map(|s| (s.rows, s.bytes)).unzip();
            let nodes = voters(partition, standing);
            let mut running = consensus.iter().flat_map(|own| &own.partitions);
            let protocol = running.find(|(group, _)| *group == partition.group);
            let protocol = protocol.and_then(|(_, runs)| runs.map(ConsensusProtocol::name));
            if self.json {
                let nodes: Vec<_> = nodes.iter().map(|node| overview.name(*node)).collect();
                let from = partition.from.is_well_formed().then(|| partition.from.to_string());
                let object = json!({
                    "partition": place, "from": from, "nodes": nodes, "rows": rows, "bytes": bytes,
                    "leader": leader.map(|node| overview.name(node)), "consensus": protocol,
                });
                writeln!(out, "{object}")?;
            }
            lines.push(vec![
                place.to_string(),
                keys_of(table, place) + if partition.is_pinned { " (by hand)" } else { "" },
                names(&overview, leader.as_slice()),
                names(&overview, nodes),
                rows.map_or("?".into(), count),
                bytes.map_or("?".into(), size),
                protocol.unwrap_or("?").into(),
            ]);
        }
        if !self.json {
            print_settings(&mut out, table)?;
            print_table(&mut out, &lines)?;
        }
        Ok(())
    }
}

/// `None` from a released server, which does not know the request.
async fn consensus_report(remote: &Remote) -> Option<ConsensusReport> {
    remote.consensus().await.ok()
}

/// `table users: 3 partitions by range`.
pub fn headline(table: &Table) -> String {
    let state = match &table.handover {
        _ if !table.is_founded => ", being made",
        Some(handover) if handover.is_split() => ", one being split",
        Some(_) => ", two being merged",
        None => "",
    };
    let partitions = counted(table.partitions.len(), "partition");
    format!("table {}: {partitions} by {}{state}", table.name, by(&table.settings))
}

fn print_settings(out: &mut impl Write, table: &Table) -> std::io::Result<()> {
    let Settings { scheme, cross_partition, .. } = table.settings;
    let replicas = table.wanted_replicas(&Default::default());
    writeln!(out, "{}; up to {} each", headline(table), counted(replicas, "replica"))?;
    if let Scheme::Range(when) = scheme {
        let (size, rate, after) = (size(when.bytes), count(when.rate), when.merge_after_seconds);
        writeln!(out, "split above {size} or {rate} requests a second; merged after {after} s")?;
    }
    let are = if cross_partition { "atomic" } else { "refused" };
    writeln!(out, "transactions over several partitions are {are}\n")
}

fn by(settings: &Settings) -> &'static str {
    match settings.scheme {
        Scheme::Hash(_) => "hash",
        Scheme::Modulo(_) => "modulo",
        Scheme::Range(_) => "range",
        Scheme::Slots(_) => "slots",
    }
}

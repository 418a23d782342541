//! `synod locate`: from a key to its partition, and from that to its nodes, with the reason for each step.

use std::io::{self, Write};

use clap::Args;
use serde_json::{Value, json};
use synod::tables::placement::{Host, bound, ring_of, shares};
use synod::tables::ring::position_of;
use synod::tables::{Key, Overview, Partition, Scheme, Table, Tables, hash_of};

use super::{cell, heading, keys_of, names, sorted_names, voters};
use crate::cli::Outcome;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::output::{print_objects, print_table};

/// Show which partition and nodes hold a key, and why
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod locate 42 --table users
  synod locate redis cart:7         the table name can also come first
  synod locate 42                   show the key's location in every table")]
pub struct Locate {
    /// Row key (an integer ID or a string); the row does not have to exist
    key: String,
    /// Row key, if the first argument is a table name
    #[arg(value_name = "KEY_IN_TABLE", conflicts_with = "table")]
    second: Option<String>,
    /// Table to look in [default: all tables]
    #[arg(long)]
    table: Option<String>,
    /// Print one JSON object per table
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Locate {
    pub fn run(self) -> Outcome {
        let overview = block_on(async { Ok(self.cluster.connect()?.visible_overview().await?) })?;
        let (table, text) = match self.second {
            Some(key) => (Some(self.key), key),
            None => (self.table, self.key),
        };
        let (key, mut out) = (Key::from(text.as_str()), io::stdout().lock());
        let locate = |table: &Table| match table.locate_slot(text.as_bytes()) {
            Some((_, place)) => Ok(place),
            None => table.locate(&key),
        };
        if let Some(name) = &table {
            let table = overview.catalog.table(name)?;
            if self.json {
                return print_objects([object(&overview, table, locate(table)?)]);
            }
            return Ok(explain(&mut out, &overview, table, &text, locate(table)?)?);
        }
        if self.json {
            return print_objects(overview.catalog.tables.iter().map(|table| {
                match locate(table) {
                    Ok(place) => object(&overview, table, place),
                    Err(why) => json!({"table": table.name, "error": why.to_string()}),
                }
            }));
        }
        let all: Vec<_> = overview.members.iter().map(|member| member.id).collect();
        let all = names(&overview, &all);
        writeln!(
            out,
            "A key written with `synod put` is in the key-value store, which every member \
             replicates: {all}"
        )?;
        for table in &overview.catalog.tables {
            writeln!(out)?;
            match locate(table) {
                Ok(place) => explain(&mut out, &overview, table, &text, place)?,
                Err(why) => writeln!(out, "table      {}\npartition  none: {why}", table.name)?,
            }
        }
        Ok(())
    }
}

fn object(overview: &Overview, table: &Table, place: usize) -> Value {
    let (partition, statuses) = (&table.partitions[place], overview.group_statuses());
    let status = statuses.get(&partition.group);
    json!({
        "table": table.name,
        "partition": place,
        "keys": keys_of(table, place),
        "nodes": sorted_names(overview, voters(partition, status)),
        "target_nodes": sorted_names(overview, &partition.nodes),
        "leader": status.filter(|one| one.report.leads).map(|one| overview.name(one.node)),
    })
}

fn explain(
    out: &mut impl Write,
    overview: &Overview,
    table: &Table,
    text: &str,
    place: usize,
) -> io::Result<()> {
    let key = &Key::from(text);
    let why = match table.settings.scheme {
        Scheme::Hash(count) => format!("by hash: {} % {count} = {place}", hash_of(key)),
        Scheme::Modulo(count) => format!("by modulo: {key} % {count} = {place}"),
        Scheme::Slots(_) => {
            let slot = synod_resp::slot::of_key(text.as_bytes());
            format!("by slot: {slot}, among the {}", keys_of(table, place))
        }
        Scheme::Range(_) => format!("by range: {}", keys_of(table, place)),
    };
    let (partition, standings) = (&table.partitions[place], overview.group_statuses());
    let standing = standings.get(&partition.group);
    let leader = standing.filter(|one| one.report.leads).map(|one| one.node);
    let (has, due) =
        (names(overview, voters(partition, standing)), names(overview, &partition.nodes));
    let moving = if has == due { String::new() } else { format!(", moving to {due}") };
    writeln!(out, "table      {}\npartition  {place}, {why}", table.name)?;
    writeln!(out, "nodes      {has}{moving}\nleader     {}", names(overview, leader.as_slice()))?;
    let position = position_of(partition.group);
    writeln!(
        out,
        "ring       the partition is at {position:016x}; nodes are considered in this order:"
    )?;
    print_table(out, &walk(overview, partition))
}

/// What is placed stays, so the reasons are those that hold now, not the history.
fn walk(overview: &Overview, partition: &Partition) -> Vec<Vec<String>> {
    let (hosts, claims) = (overview.catalog.hosts(&overview.members), overview.catalog.claims());
    let shares = shares(&hosts, &claims);
    let order: Vec<usize> = ring_of(&hosts).walk(position_of(partition.group)).collect();
    let is_chosen = |host: &&Host| partition.nodes.contains(&host.id);
    let in_zone = |zone: &str| hosts.iter().filter(is_chosen).filter(|h| h.zone == zone).count();
    let mut lines = heading("NODE ZONE REPLICAS BOUND CHOSEN");
    for (rank, number) in order.iter().enumerate() {
        let (host, bound) = (&hosts[*number], bound(shares[*number]));
        let load = claims.iter().filter(|claim| claim.nodes.contains(&host.id)).count();
        let later: Vec<_> =
            order[rank + 1..].iter().map(|h| &hosts[*h]).filter(is_chosen).collect();
        let spreads = |h: &&Host| h.zone != host.zone && in_zone(&h.zone) <= in_zone(&host.zone);
        let why = match is_chosen(&host) {
            true if rank < partition.nodes.len() => "yes: among the first on the ring",
            true => "yes: in place of one before it",
            false if later.is_empty() => "no: enough come before it",
            false if later.iter().all(spreads) => "no: its zone has a replica already",
            false if load >= bound => "no: it is at its bound",
            false => "no: loads were levelled, and what is placed stays",
        };
        let (load, bound) = (load.to_string(), bound.to_string());
        lines.push(vec![cell(&host.name), cell(&host.zone), load, bound, why.into()]);
    }
    lines
}

//! `synod quotas`: lists the sizes of topics, tables, top-level directories and teams, and limits them.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_base::readable::size;

use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{plain, print_table};
use super::partitions::heading;
use super::{Outcome, parse};

/// Show or limit the sizes of topics, tables, directories and teams
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod quotas list
  synod quotas set topic logs 10GiB")]
pub struct Quota {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List sizes and quotas, largest first
    #[command(after_help = "Example:\n  synod quotas list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Reject writes beyond a size
    #[command(after_help = "Example:\n  synod quotas set directory uploads 500MiB")]
    Set {
        #[command(flatten)]
        target: Target,
        /// Size of one replica of the data, such as 10GiB
        #[arg(value_parser = parse::size)]
        size: u64,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Delete a quota; the data stays
    #[command(after_help = "Example:\n  synod quotas delete table users")]
    Delete {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Args, Debug)]
struct Target {
    /// Kind of data
    #[arg(value_parser = ["topic", "table", "directory", "team"])]
    kind: String,
    /// Name of the topic, table, top-level directory or team
    name: String,
}

#[derive(Deserialize, Serialize)]
pub struct Usage {
    pub kind: String,
    pub name: String,
    pub used_bytes: u64,
    pub quota_bytes: Option<u64>,
}

#[derive(Deserialize)]
struct Listing {
    usage: Vec<Usage>,
}

impl Quota {
    pub fn run(self) -> Outcome {
        block_on(async {
            match self.command {
                Command::List { json, cluster } => list(&cluster, json).await,
                Command::Set { target, size, cluster } => set(&cluster, target, Some(size)).await,
                Command::Delete { target, cluster } => set(&cluster, target, None).await,
            }
        })
    }
}

/// Largest first.
pub async fn read_usage(api: &Api) -> Result<Vec<Usage>, String> {
    api.read::<Listing>(&QUOTAS).await.map(|listing| listing.usage)
}

async fn list(cluster: &Cluster, json: bool) -> Outcome {
    let usage = read_usage(&Api::new(cluster)?).await.map_err(Failure::Failed)?;
    let mut out = std::io::stdout().lock();
    if json {
        return Ok(usage.iter().try_for_each(|one| writeln!(out, "{}", json!(one)))?);
    }
    let mut lines = heading("KIND NAME SIZE QUOTA");
    for Usage { kind, name, used_bytes, quota_bytes } in usage {
        let quota = quota_bytes.map_or_else(|| "-".into(), size);
        lines.push(vec![plain(&kind), plain(&name), size(used_bytes), quota]);
    }
    Ok(print_table(&mut out, &lines)?)
}

async fn set(cluster: &Cluster, Target { kind, name }: Target, bytes: Option<u64>) -> Outcome {
    let change = json!({ "kind": kind, "name": name, "quota_bytes": bytes });
    Api::new(cluster)?.apply::<Value>(&QUOTAS, change).await?;
    let quota = bytes.map_or_else(|| "no quota".into(), |own| format!("a quota of {}", size(own)));
    Ok(writeln!(std::io::stdout(), "{kind} {name} has {quota}")?)
}

const QUOTAS: Resource = Resource {
    path: "/synod/v1/quotas",
    read_key: "prefix synod/",
    status_command: "synod quotas list",
    change_timeout: Duration::ZERO,
};

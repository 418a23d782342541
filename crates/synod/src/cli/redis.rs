//! `synod redis`: the settings of Redis that no Redis command can change.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Outcome;
use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{plain, print_objects};

/// Configure the cluster's Redis
#[derive(Args, Debug)]
#[command(mut_args = |flag| flag.global(true), subcommand_negates_reqs = true)]
#[command(after_help = "Example:\n  synod redis durability async")]
pub struct Redis {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Show or set whether replies wait until their writes are committed
    #[command(after_help = "Examples:
  synod redis durability
  synod redis durability async --team cache")]
    Durability {
        /// New setting; without it, the current ones are printed
        mode: Option<Mode>,
        /// Use this team's Redis instead of the shared one
        #[arg(long, value_name = "NAME")]
        team: Option<String>,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Mode {
    /// Reply when a majority has synced the write; this is the default
    Sync,
    /// Reply when the leader has executed the write; a failure can lose a second of writes
    Async,
}

#[derive(Serialize, Deserialize)]
struct Keyspace {
    team: Option<String>,
    durability: Mode,
}

#[derive(Deserialize)]
struct Listing {
    keyspaces: Vec<Keyspace>,
}

impl Redis {
    pub fn run(self) -> Outcome {
        let Command::Durability { mode, team, json } = self.command;
        block_on(async {
            let api = Api::new(&self.cluster)?;
            let keyspaces = match mode {
                Some(durability) => {
                    let keyspace = Keyspace { team, durability };
                    api.apply::<Value>(&REDIS, json!(keyspace)).await?;
                    vec![keyspace]
                }
                None => read(&api, team).await?,
            };
            if json {
                return print_objects(keyspaces.iter().map(|keyspace| json!(keyspace)));
            }
            Ok(keyspaces.iter().try_for_each(print)?)
        })
    }
}

async fn read(api: &Api, team: Option<String>) -> Result<Vec<Keyspace>, Failure> {
    let Listing { mut keyspaces } = api.read(&REDIS).await.map_err(Failure::Failed)?;
    keyspaces.retain(|keyspace| team.is_none() || keyspace.team == team);
    match team {
        Some(name) if keyspaces.is_empty() => {
            Err(Failure::Failed(format!("team {} not found", plain(&name))))
        }
        _ => Ok(keyspaces),
    }
}

fn print(keyspace: &Keyspace) -> io::Result<()> {
    let name =
        keyspace.team.as_ref().map_or("shared".into(), |team| format!("team {}", plain(team)));
    let durability = match keyspace.durability {
        Mode::Sync => "sync",
        Mode::Async => "async; a failure can lose a second of writes",
    };
    writeln!(io::stdout(), "{name}: {durability}")
}

const REDIS: Resource = Resource {
    path: "/synod/v1/redis",
    read_key: "synod/redis/",
    status_command: "synod redis durability",
    change_timeout: Duration::from_secs(10),
};

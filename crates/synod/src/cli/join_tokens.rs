//! `synod join-tokens`: the tokens with which nodes join a cluster that was started with `--secure`.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::dates::Date;
use super::failure::Failure;
use super::output::{plain, print_objects, print_table};
use super::partitions::heading;
use super::{Outcome, parse};

/// Create, list and revoke the tokens with which nodes join
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod join-tokens create --ttl 1h
  synod join-tokens list")]
pub struct JoinTokens {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Create a token and print it once; whoever has it can become a member, with all data
    #[command(after_help = "Example:\n  synod join-tokens create --ttl 1h")]
    Create {
        /// How long nodes can join with it
        #[arg(long, value_name = "DURATION", default_value = "24h")]
        #[arg(value_parser = parse::seconds::<u64>)]
        ttl: u64,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// List the valid tokens, without their secrets
    #[command(after_help = "Example:\n  synod join-tokens list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Revoke a token; nodes that have joined with it stay
    #[command(
        alias = "revoke",
        after_help = "Example:\n  synod join-tokens delete 5f0c1d2e3a4b6978"
    )]
    Delete {
        /// The token, or its ID
        id: String,
        #[command(flatten)]
        cluster: Cluster,
    },
}

impl JoinTokens {
    pub fn run(self) -> Outcome {
        block_on(async {
            match self.command {
                Command::Create { ttl, cluster } => create(&cluster, ttl).await,
                Command::List { json, cluster } => list(&cluster, json).await,
                Command::Delete { id, cluster } => delete(&cluster, &id).await,
            }
        })
    }
}

async fn create(cluster: &Cluster, ttl_seconds: u64) -> Outcome {
    let change = json!({ "create": { "ttl_seconds": ttl_seconds } });
    let created: Value = Api::new(cluster)?.apply(&TOKENS, change).await?;
    Ok(writeln!(std::io::stdout(), "{}", plain(created["token"].as_str().unwrap_or_default()))?)
}

async fn list(cluster: &Cluster, json: bool) -> Outcome {
    let listing: Value = Api::new(cluster)?.read(&TOKENS).await.map_err(Failure::Failed)?;
    let tokens = listing["tokens"].as_array().cloned().unwrap_or_default();
    if json {
        return print_objects(tokens);
    }
    let mut lines = heading("ID EXPIRES");
    for token in tokens {
        let expires = Duration::from_millis(token["expires_ms"].as_u64().unwrap_or_default());
        let id = plain(token["id"].as_str().unwrap_or_default());
        lines.push(vec![id, Date::of(expires).for_listing()]);
    }
    Ok(print_table(&mut std::io::stdout().lock(), &lines)?)
}

async fn delete(cluster: &Cluster, token_or_id: &str) -> Outcome {
    let id = token_or_id.split('.').nth(1).unwrap_or(token_or_id);
    Api::new(cluster)?.apply::<Value>(&TOKENS, json!({ "delete": id })).await?;
    Ok(writeln!(std::io::stdout(), "deleted the join token {id}")?)
}

const TOKENS: Resource = Resource {
    path: "/synod/v1/join-tokens",
    read_key: "",
    status_command: "synod join-tokens list",
    change_timeout: Duration::ZERO,
};

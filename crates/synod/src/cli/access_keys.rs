//! `synod access-keys`: the keys with which S3 clients sign their requests.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::dates::Date;
use super::failure::Failure;
use super::output::{plain, print_table};
use super::partitions::heading;
use super::{Outcome, stdin};

/// Create, list and revoke the access keys of S3 clients
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod access-keys create ann
  synod access-keys list")]
pub struct AccessKeys {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Create a key with a user's rights, and print its secret once
    ///
    /// The key is valid until it is deleted, or its user is deleted or its password is replaced.
    #[command(after_help = "Example:\n  synod access-keys create ann")]
    Create {
        /// User that the key belongs to
        #[arg(value_name = "USER")]
        owner: String,
        /// Print JSON instead of environment variables
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Add a key that clients already have, with its secret on standard input; needs root
    #[command(after_help = "Example:\n  synod access-keys import ann app-key <secret.txt")]
    Import {
        /// User that the key belongs to
        #[arg(value_name = "USER")]
        owner: String,
        /// ID of the key
        id: String,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// List your keys, or as root all keys
    #[command(after_help = "Example:\n  synod access-keys list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Revoke a key, and the URLs that were signed with it
    #[command(
        alias = "revoke",
        after_help = "Example:\n  synod access-keys delete SY0123456789ABCDEF01"
    )]
    Delete {
        /// ID of the key
        id: String,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Deserialize, Serialize)]
struct Key {
    access_key_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    secret_access_key: String,
    user: String,
    created_ms: u64,
    valid: bool,
}

#[derive(Deserialize)]
struct Listing {
    keys: Vec<Key>,
}

impl AccessKeys {
    pub fn run(self) -> Outcome {
        block_on(async {
            match self.command {
                Command::Create { owner, json, cluster } => create(&cluster, &owner, json).await,
                Command::Import { owner, id, cluster } => import(&cluster, &owner, &id).await,
                Command::List { json, cluster } => list(&cluster, json).await,
                Command::Delete { id, cluster } => delete(&cluster, &id).await,
            }
        })
    }
}

/// Returns the ID and the secret of a new key.
pub async fn create_key(api: &Api, owner: &str) -> Result<(String, String), Failure> {
    let key: Key = api.apply(&KEYS, json!({ "create": owner })).await?;
    Ok((key.access_key_id, key.secret_access_key))
}

async fn create(cluster: &Cluster, owner: &str, json: bool) -> Outcome {
    let key: Key = Api::new(cluster)?.apply(&KEYS, json!({ "create": owner })).await?;
    let mut out = std::io::stdout().lock();
    if json {
        return Ok(writeln!(out, "{}", json!(key))?);
    }
    writeln!(out, "AWS_ACCESS_KEY_ID={}", plain(&key.access_key_id))?;
    Ok(writeln!(out, "AWS_SECRET_ACCESS_KEY={}", plain(&key.secret_access_key))?)
}

async fn import(cluster: &Cluster, owner: &str, id: &str) -> Outcome {
    let secret = stdin::password()?;
    let key = json!({ "user": owner, "access_key_id": id, "secret_access_key": secret });
    Api::new(cluster)?.apply::<Value>(&KEYS, json!({ "import": key })).await?;
    Ok(writeln!(std::io::stdout(), "imported the access key {id}")?)
}

async fn list(cluster: &Cluster, json: bool) -> Outcome {
    let Listing { keys } = Api::new(cluster)?.read(&KEYS).await.map_err(Failure::Failed)?;
    let mut out = std::io::stdout().lock();
    if json {
        return Ok(keys.iter().try_for_each(|key| writeln!(out, "{}", json!(key)))?);
    }
    let mut lines = heading("ID USER CREATED STATE");
    for key in keys {
        let state = if key.valid { "valid" } else { "invalid: user deleted or password changed" };
        lines.push(vec![
            plain(&key.access_key_id),
            plain(&key.user),
            Date::of(Duration::from_millis(key.created_ms)).for_listing(),
            state.into(),
        ]);
    }
    Ok(print_table(&mut out, &lines)?)
}

async fn delete(cluster: &Cluster, id: &str) -> Outcome {
    Api::new(cluster)?.apply::<Value>(&KEYS, json!({ "delete": id })).await?;
    Ok(writeln!(std::io::stdout(), "deleted the access key {id}")?)
}

const KEYS: Resource = Resource {
    path: "/synod/v1/access-keys",
    // Every user may list their own.
    read_key: "",
    status_command: "synod access-keys list",
    // The first key creates a table.
    change_timeout: Duration::from_secs(30),
};

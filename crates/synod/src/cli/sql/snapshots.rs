//! `synod sql snapshots`.

use std::io::{self, Write};

use clap::{Args, ValueEnum};
use synod_mysql_server::{Change, SnapshotMode};

use super::Api;
use crate::cli::Outcome;
use crate::cli::auth::AuthClient;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::output::plain;

/// Show or choose when a transaction's snapshot of a shard starts
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod sql snapshots per-shard
  synod sql snapshots global --for reports")]
pub struct Snapshots {
    /// The mode for new transactions, unless their session sets synod_snapshot
    mode: Option<Mode>,
    /// Choose it for this user only [default: for the database]
    #[arg(long = "for", value_name = "USER", requires = "mode")]
    for_user: Option<String>,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    /// One snapshot of all shards, taken at the first read
    Global,
    /// Each shard's snapshot starts when it is first read
    PerShard,
    /// Remove the choice
    Default,
}

impl Snapshots {
    pub async fn run(self) -> Outcome {
        let api = Api::new(&self.cluster)?;
        if let Some(mode) = self.mode {
            let mode = match mode {
                Mode::Global => Some(SnapshotMode::Global),
                Mode::PerShard => Some(SnapshotMode::PerShard),
                Mode::Default => None,
            };
            // Without authentication a client may log in with any name, so this is no error.
            if let Some(user) = self.for_user.as_ref().filter(|_| mode.is_some())
                && !AuthClient::connect(&self.cluster)?.users().await?.contains(user)
            {
                eprintln!("warning: there is no user {}; see `synod users list`", plain(user));
            }
            api.change(Change::Snapshots { user: self.for_user, mode }).await?;
        }
        let modes = api.full_status().await.map_err(Failure::Failed)?.snapshots;
        writeln!(io::stdout(), "database: {}", modes.database)?;
        for (user, mode) in &modes.users {
            writeln!(io::stdout(), "user {}: {mode}", plain(user))?;
        }
        Ok(())
    }
}

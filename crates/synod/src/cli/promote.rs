//! `synod promote`: lets a restored copy take the place of its original.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_server::{PROMOTE_PATH, Promoted};

use super::Outcome;
use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};

/// Let a restored copy take the place of its original
#[derive(Args, Debug)]
#[command(
    after_help = "A cluster that was restored with --copy, or that found its original alive, touches nothing outside
itself. After this command, it uses the MySQL shards, and runs webhooks, health checks, ACME orders,
scheduled backups and jobs. This cannot be undone. Stop the original first.

Example:
  synod promote --endpoints 10.0.1.1:2379"
)]
pub struct Promote {
    /// Promote it although the original answers, or uses a shard
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Promote {
    pub fn run(self) -> Outcome {
        let Promoted { was_copy } = block_on(async {
            Api::new(&self.cluster)?.apply(&PROMOTION, json!({ "force": self.force })).await
        })?;
        let result = match was_copy {
            true => "promoted: the cluster is no longer a copy",
            false => "the cluster is not a copy",
        };
        Ok(writeln!(std::io::stdout(), "{result}")?)
    }
}

const PROMOTION: Resource<'_> = Resource {
    path: PROMOTE_PATH,
    read_key: "",
    status_command: "synod status",
    // The node first asks the original's members and the shards.
    change_timeout: Duration::from_secs(20),
};

//! `synod compact`: discard key history on request.

use std::io::Write;

use clap::Args;
use synod::Revision;

use super::Outcome;
use super::connect::{Cluster, block_on};

/// Discard the key history before a revision to free space
#[derive(Args, Debug)]
#[command(
    after_help = "After compaction, reads and watches at earlier revisions are rejected. Data at the given
revision and later is kept. To compact automatically, use `synod server --keep-history`.

Example:
  synod compact 1000     `synod status` shows the current revision"
)]
pub struct Compact {
    /// Oldest revision to keep
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    revision: i64,
    #[command(flatten)]
    cluster: Cluster,
}

impl Compact {
    pub fn run(self) -> Outcome {
        block_on(async move {
            self.cluster.connect()?.compact(Revision(self.revision)).await?;
            writeln!(std::io::stdout(), "compacted revision {}", self.revision)?;
            Ok(())
        })
    }
}

//! `synod recover`: a new cluster from the data directories of the surviving members.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use synod::server::{RecoverError, ServerOptions, is_repair_pending, recover_for};
use synod_server::{Extent, Losses, PartitionLoss, Recovery};
use synod_tables::Loss;

use super::Outcome;
use super::backup::warn_if_stale;
use super::failure::Failure;
use super::give_up::describe;
use super::output::plain;

/// Create a one-member cluster from the data directories of the stopped survivors of a lost majority
#[derive(Args, Debug)]
#[command(
    after_help = "Copy the directories of all survivors to one machine. The first becomes the new cluster, and
needs free space for a copy of all of them and a backup. The others keep their data. The command
takes the most recent replica of each partition, and lists what is lost. The old members cannot join
the new cluster: add new ones with `synod members add`.

Example:
  synod recover --data synod-data --data copy-of-n4      then start the first node as before"
)]
pub struct Recover {
    /// Data directory of a surviving member; repeat it for each
    #[arg(long, value_name = "DIR", alias = "data-dir", required = true)]
    data: Vec<PathBuf>,
    /// Start the partitions that no survivor has empty, instead of refusing
    #[arg(long)]
    discard_missing: bool,
    /// Peer addresses to advertise [default: those of the member's first start or last move]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    initial_advertise_peer_urls: Vec<String>,
}

impl Recover {
    pub fn run(self) -> Outcome {
        let (data, others) = self.data.split_first().expect("the flag is required");
        let mut recovery = Recovery::new(data);
        recovery.others = others.to_vec();
        recovery.peer_urls = self.initial_advertise_peer_urls;
        recovery.discards_missing = self.discard_missing;
        let what = match recovery.run(&mut print_losses).map_err(|error| failure(data, &error))? {
            Some(_) => "is now a new cluster of one member",
            None => "already is a cluster of one member; nothing was changed",
        };
        writeln!(io::stdout(), "{} {what}", data.display())?;
        Ok(())
    }
}

fn print_losses(losses: &Losses) -> io::Result<()> {
    let mut out = io::stderr().lock();
    let mut print = |line: String, members: &[String]| match members {
        [] => writeln!(out, "{}", plain(&line)),
        _ => writeln!(out, "{} (was on {})", plain(&line), plain(&members.join(", "))),
    };
    if let Some(members) = &losses.key_value_store {
        print("may lack its last writes: the key-value store".into(), members)?;
    }
    for extent in [Extent::LastWrites, Extent::DamagedFiles, Extent::Everything] {
        for loss in losses.partitions.iter().filter(|loss| loss.extent == extent) {
            let PartitionLoss { table, index, members, .. } = loss;
            let line = match extent {
                Extent::LastWrites => format!("may lack its last writes: {table}/{index}"),
                Extent::DamagedFiles => {
                    format!("damaged, and quarantined until `synod give-up`: {table}/{index}")
                }
                Extent::Everything => {
                    let listed = losses.catalog.table(table).map_err(io::Error::other)?;
                    let contents = describe(Loss::Everything, listed, *index);
                    format!("no copy: {table}/{index}, with {contents}")
                }
            };
            print(line, members)?;
        }
    }
    losses.deleted.iter().try_for_each(|name| print(format!("cannot be undeleted: {name}"), &[]))
}

/// For etcd's `--force-new-cluster`, which a first start ignores.
pub fn force_new_cluster(options: &ServerOptions) -> Outcome {
    let data = &options.data;
    // The process restarts with the same flags for a repair, and the cluster may have grown since.
    if is_repair_pending(data) {
        writeln!(
            std::io::stderr(),
            "warning: --force-new-cluster is ignored while a repair is pending; if the other \
             members are lost, run `synod recover`"
        )?;
        return Ok(());
    }
    match recover_for(options) {
        Ok(manifest) => manifest.iter().for_each(warn_if_stale),
        Err(RecoverError::NoData) => {}
        Err(error) => return Err(failure(data, &error)),
    }
    Ok(())
}

fn failure(data: &Path, error: &RecoverError) -> Failure {
    Failure::Failed(format!("cannot recover {}: {error}", data.display()))
}

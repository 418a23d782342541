//! `synod import redis`: copies an RDB file or a running Redis to a node's Redis port.
//!
//! `live.rs` and `snapshot.rs` produce records, `target.rs` writes them, and `summary.rs` counts the
//! results. `synod backups restore` writes and counts keys with the same code.

mod address;
mod changes;
mod connection;
pub mod large_values;
mod live;
mod meter;
mod snapshot;
mod summary;
mod target;
pub mod users;

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use synod::client::Access;

use super::access::AccessFlags;
use super::source_tls::SourceTls;
use super::{Failure, Outcome, parse};
pub use address::Address;
pub use connection::{Connection, shown};
pub use meter::ProgressMeter;
use snapshot::Snapshot;
pub use summary::{Reason, Summary};
pub use target::Target;

/// Import data from another system
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod import redis dump.rdb")]
pub struct Import {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Redis(Redis),
}

/// Import keys and functions from an RDB file or a running Redis server
#[derive(Args, Debug)]
#[command(
    after_help = "Each key is imported atomically, so an interrupted import can be run again. The exit code
is 1 if anything was skipped, other than keys that had expired and items that already existed,
or if the source was written to meanwhile.

Examples:
  synod import redis dump.rdb
  synod import redis redis://:secret@old-host:6379 --to redis://new-host:6379 --replace"
)]
struct Redis {
    /// RDB file (optionally gzipped), - for standard input, or redis://USER:PASSWORD@HOST:PORT
    /// (rediss:// for TLS)
    source: PathBuf,
    /// Taken here because clap would repeat them, with any password in them.
    #[arg(hide = true)]
    surplus: Vec<PathBuf>,
    /// Redis URL of the target node; the Access options apply to this connection
    #[arg(long, value_name = "URL", default_value = "redis://127.0.0.1:6379")]
    to: String,
    /// Overwrite existing keys and function libraries
    #[arg(long)]
    replace: bool,
    /// Copy one key at a time; the source does not fork, but the copy is not a point-in-time snapshot
    #[arg(long)]
    scan: bool,
    /// Import users instead of keys, from an ACL file or a server; they replace users of the same name
    #[arg(long, conflicts_with_all = ["scan", "replace"])]
    users: bool,
    /// How long to wait for a server to respond
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse::duration)]
    timeout: Duration,
    #[command(flatten)]
    source_tls: SourceTls,
    #[command(flatten)]
    access: AccessFlags,
}

impl Import {
    pub fn run(self) -> Outcome {
        let Command::Redis(command) = self.command;
        command.run()
    }
}

impl Redis {
    fn run(&self) -> Outcome {
        if !self.surplus.is_empty() {
            let what = "specify exactly one source, and set the target with --to; see `synod \
                        import redis --help`";
            return Err(Failure::WrongUse(what.into()));
        }
        let to = Address::parse("target", &self.to, self.access.read()?, self.timeout)?;
        let Some(url) = self.source.to_str().filter(|text| text.contains("://")) else {
            if self.users {
                return report_users(users::copy_file(&self.source, &mut Connection::open(&to)?)?);
            }
            let snapshot = Snapshot::of_path(&self.source)?;
            return self.fill(&to, |target| snapshot.copy(target));
        };
        let access = Access { tls: self.source_tls.read()?, credentials: None };
        let from = Address::parse("source", url, access, self.timeout)?;
        if from.host_and_port == to.host_and_port
            && Connection::open(&from)?.team()? == Connection::open(&to)?.team()?
        {
            return Err(Failure::WrongUse(format!(
                "{from} is also the target; specify a different target with --to"
            )));
        }
        if self.users {
            return report_users(users::copy(
                &mut Connection::open(&from)?,
                &mut Connection::open(&to)?,
            )?);
        }
        // A snapshot is work for the source: not for a target that is not there.
        Connection::open(&to)?;
        live::warn_of_cluster(&from)?;
        let writes = changes::Writes::of(&from)?;
        let copied = match if self.scan { None } else { live::sync(&from)? } {
            Some(snapshot) => self.fill(&to, |target| snapshot.copy(target)),
            None => self.fill(&to, |target| live::scan(&from, target)),
        };
        match (copied, writes.check(&from)) {
            (Err(Failure::Failed(first)), Err(Failure::Failed(second))) => {
                Err(Failure::Failed(format!("{first}; also, {second}")))
            }
            (copied, unchanged) => copied.and(unchanged),
        }
    }

    /// Says what was done, however the copy ends.
    fn fill(&self, to: &Address, copy: impl FnOnce(&mut Target) -> Outcome) -> Outcome {
        let mut target = Target::new(Connection::open(to)?, self.replace);
        let outcome = target.fill(copy);
        target.summary.report(outcome, "import", "imported")
    }
}

fn report_users(count: u64) -> Outcome {
    Ok(writeln!(io::stdout(), "imported {count} {}", if count == 1 { "user" } else { "users" })?)
}

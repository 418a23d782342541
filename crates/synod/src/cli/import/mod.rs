//! `synod import redis`: a snapshot, or what a running Redis holds, into a node's port for Redis's clients.
//!
//! `live.rs` and `snapshot.rs` yield records, `target.rs` writes them, `tally.rs` says what became of them.

mod address;
mod link;
mod live;
mod meter;
mod pieces;
mod snapshot;
mod tally;
mod target;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use synod::client::Access;
use synod::client::tls::{Tls, Trust, authorities, certified_key};

use super::access::AccessFlags;
use super::{Failure, Outcome, parse};
use address::Address;
use link::Link;
use snapshot::Snapshot;
use target::Target;

/// Bring over the data of another system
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

/// Copy the keys and functions of an RDB file or of a running Redis
#[derive(Args, Debug)]
#[command(
    after_help = "A key appears whole or not at all: after an interruption, run it again. The exit code is 1 if
anything was left out that had not expired and was not there already.

Examples:
  synod import redis dump.rdb
  synod import redis redis://:secret@old-host:6379 --to redis://new-host:6379 --replace"
)]
struct Redis {
    /// An RDB file, also gzipped; - for standard input; or redis://USER:PASSWORD@HOST:PORT, rediss:// for TLS
    source: PathBuf,
    /// Taken here because clap would repeat them, with any password in them.
    #[arg(hide = true)]
    surplus: Vec<PathBuf>,
    /// A node's port for Redis's clients; the flags under Access are for it
    #[arg(long, value_name = "URL", default_value = "redis://127.0.0.1:6379")]
    to: String,
    /// Overwrite keys and libraries that are there already
    #[arg(long)]
    replace: bool,
    /// Copy key by key: the source need not fork, but the copy is not of one moment
    #[arg(long)]
    scan: bool,
    /// How long a server may be silent
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse::duration)]
    timeout: Duration,
    /// Authorities of the source's certificate (PEM), if not the system's
    #[arg(long, value_name = "FILE")]
    source_cacert: Option<PathBuf>,
    /// Own certificate, for a source that demands one (PEM)
    #[arg(long, value_name = "FILE", requires = "source_key")]
    source_cert: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
    #[command(flatten)]
    access: AccessFlags,
}

impl Import {
    /// Does it.
    pub fn run(self) -> Outcome {
        let Command::Redis(command) = self.command;
        command.run()
    }
}

impl Redis {
    fn run(&self) -> Outcome {
        if !self.surplus.is_empty() {
            let what = "name one source, and the target with --to; see `synod import redis --help`";
            return Err(Failure::WrongUse(what.into()));
        }
        let to = Address::parse("target", &self.to, self.access.read()?, self.timeout)?;
        let Some(url) = self.source.to_str().filter(|text| text.contains("://")) else {
            let snapshot = Snapshot::of_path(&self.source)?;
            return self.fill(&to, |target| snapshot.copy(target));
        };
        let access = Access { tls: self.source_tls()?, credentials: None };
        let from = Address::parse("source", url, access, self.timeout)?;
        if from.host_and_port == to.host_and_port {
            return Err(Failure::WrongUse(format!(
                "{from} is the target too; name another with --to"
            )));
        }
        // A snapshot is work for the source: not for a target that is not there.
        Link::open(&to)?;
        live::warn_of_cluster(&from)?;
        match if self.scan { None } else { live::sync(&from)? } {
            Some(snapshot) => self.fill(&to, |target| snapshot.copy(target)),
            None => self.fill(&to, |target| live::scan(&from, target)),
        }
    }

    /// Says what was done, however the copy ends.
    fn fill(&self, to: &Address, copy: impl FnOnce(&mut Target) -> Outcome) -> Outcome {
        let mut target = Target::new(Link::open(to)?, self.replace);
        let outcome = copy(&mut target).and_then(|()| target.flush());
        let printed = target.tally.print();
        match outcome {
            Err(Failure::Failed(why)) => Err(Failure::Failed(format!(
                "{why}; the import is not complete, and can be run again"
            ))),
            other => other.and(target.tally.verdict()).and(printed),
        }
    }

    fn source_tls(&self) -> Result<Option<Tls>, Failure> {
        let read = |path: &Path| {
            let wrong = |error| format!("cannot use {}: {error}", path.display());
            std::fs::read(path).map_err(|error| Failure::WrongUse(wrong(error)))
        };
        let wrong = |error| Failure::WrongUse(format!("cannot speak TLS with the source: {error}"));
        let trust = match &self.source_cacert {
            Some(path) => Trust::Authorities(authorities(&read(path)?).map_err(wrong)?),
            None if self.source_cert.is_some() => Trust::System,
            None => return Ok(None),
        };
        let identity = match (&self.source_cert, &self.source_key) {
            (Some(own), Some(key)) => Some(certified_key(&read(own)?, &read(key)?).map_err(wrong)?),
            _ => None,
        };
        Tls::new(&trust, identity).map(Some).map_err(wrong)
    }
}

/// In Unix milliseconds.
fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64)
}

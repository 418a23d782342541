//! `synod move`: checks, follows and verifies another system's server, and switches to Synod or back.
//!
//! This file has the grammar. The scheme of the URL selects the module that does the work.

mod check;
mod etcd;
mod redis;
mod url;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::connect::Cluster;
use super::source_tls::SourceTls;
use super::{Failure, Outcome, parse};

/// Move from a running Redis or etcd to Synod, and back
#[derive(Args, Debug)]
#[command(after_help = "Example:
  synod move check redis://old-host
  synod move follow redis://old-host &
  synod move verify redis://old-host
  synod move finish redis://old-host --stop-writes")]
pub struct Move {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Check(Check),
    Follow(Follow),
    Verify(Verify),
    Finish(Finish),
    Back(Back),
    Abandon(Abandon),
}

/// Report what a server's clients use that Synod lacks, and the space that its data needs
#[derive(Args, Debug)]
#[command(after_help = "It writes nothing.\n\nExample:\n  synod move check redis://old-host")]
struct Check {
    #[command(flatten)]
    source: Source,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Copy a server's data to Synod, and apply its changes until the move is finished
#[derive(Args, Debug)]
#[command(
    after_help = "Synod is read-only meanwhile. After an interruption, run the command again to resume.

Example:
  synod move follow redis://:secret@old-host --to redis://new-host"
)]
struct Follow {
    #[command(flatten)]
    source: Source,
    /// Redis: delete the data that Synod already has
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    target: Target,
}

/// Compare all data of a server with Synod's, while clients keep writing
#[derive(Args, Debug)]
#[command(after_help = "The exit code is 1 if they differ.

Example:
  synod move verify redis://old-host")]
struct Verify {
    #[command(flatten)]
    source: Source,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

/// Verify the copy, stop following, and let the copy accept writes
#[derive(Args, Debug)]
#[command(after_help = "It refuses while the copy is behind or differs.

Example:
  synod move finish redis://old-host --stop-writes")]
struct Finish {
    #[command(flatten)]
    source: Source,
    /// Make the server that clients leave reject writes from now on
    #[arg(long)]
    stop_writes: bool,
    /// Do not change the source, and refuse if a client still writes to it
    #[arg(long, conflicts_with = "stop_writes")]
    keep_writable: bool,
    /// Finish without contacting the source, when it is lost; its last writes may be missing
    #[arg(long, conflicts_with_all = ["stop_writes", "keep_writable", "copy_users"])]
    force: bool,
    /// Redis: then copy the ACL users, including `default`, with their passwords
    #[arg(long)]
    copy_users: bool,
    /// Give up if writes would have to wait longer than this
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse::duration)]
    max_pause: Duration,
    #[command(flatten)]
    target: Target,
}

/// Copy Synod's data to a Redis server, and apply Synod's changes until the move is finished
#[derive(Args, Debug)]
#[command(after_help = "Example:
  synod move back redis://old-host --replace &
  synod move finish redis://old-host --stop-writes")]
struct Back {
    #[command(flatten)]
    source: Source,
    /// Delete the data that the server already has; give it only once, and not under a supervisor; for a
    /// copy from Synod, see --discard-copy
    #[arg(long)]
    replace: bool,
    /// Overwrite the copy from an earlier run, even if Synod has lost writes since then
    #[arg(long)]
    discard_copy: bool,
    #[command(flatten)]
    target: Target,
}

/// Give up a move: Synod deletes an unfinished copy, and accepts writes again
#[derive(Args, Debug)]
#[command(after_help = "It does not contact the other server.

Example:
  synod move abandon redis://old-host")]
struct Abandon {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    target: Target,
}

// The other system's server.
#[derive(Args, Debug)]
struct Source {
    /// The other server, as SCHEME://[USER:PASSWORD@]HOST[:PORT]; the scheme is redis, rediss (TLS),
    /// redis+sentinel, etcd, kafka or consul
    url: String,
    /// Taken here because clap would repeat them, with any password in them.
    #[arg(hide = true)]
    surplus: Vec<PathBuf>,
    #[command(flatten)]
    tls: SourceTls,
}

// Synod. It must be a command's last field, because it starts a heading in the help.
#[derive(Args, Debug)]
struct Target {
    /// Redis: URLs of Synod's nodes; the Access options apply to these connections
    #[arg(long, value_name = "URL,..", default_value = "redis://127.0.0.1:6379")]
    #[arg(value_delimiter = ',')]
    to: Vec<String>,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum System {
    Redis,
    Etcd,
    Kafka,
    Consul,
}

impl Move {
    pub fn run(self) -> Outcome {
        let (Command::Check(Check { source, .. })
        | Command::Follow(Follow { source, .. })
        | Command::Verify(Verify { source, .. })
        | Command::Finish(Finish { source, .. })
        | Command::Abandon(Abandon { source, .. })
        | Command::Back(Back { source, .. })) = &self.command;
        match (source.system()?, &self.command) {
            (System::Redis, Command::Follow(command)) => redis::follow(command),
            (System::Redis, Command::Verify(command)) => redis::verify(command),
            (System::Redis, Command::Finish(command)) => redis::finish(command),
            (System::Redis, Command::Back(command)) => redis::back(command),
            (System::Redis, Command::Abandon(command)) => redis::abandon(command),
            (System::Etcd, Command::Follow(command)) => etcd::follow(command),
            (System::Etcd, Command::Verify(command)) => etcd::verify(command),
            (System::Etcd, Command::Finish(command)) => etcd::finish(command),
            (system, Command::Check(command)) => check::check(system, command),
            (System::Etcd, Command::Abandon(_)) => Err(Failure::WrongUse(
                "the cluster has only the copy of etcd; stop it, and delete its data directories"
                    .into(),
            )),
            (System::Etcd, Command::Back(_)) => Err(Failure::WrongUse(
                "to go back to etcd, run `synod snapshots create`, then `etcdutl snapshot restore`"
                    .into(),
            )),
            _ => Err(Failure::WrongUse(
                "Kafka and Consul move with their own tools; see docs/guides/moving.md".into(),
            )),
        }
    }
}

impl Source {
    fn system(&self) -> Result<System, Failure> {
        let wrong = |what: &str| Err(Failure::WrongUse(what.into()));
        match self.url.split_once("://").unwrap_or_default().0 {
            _ if !self.surplus.is_empty() => {
                wrong("specify exactly one URL, and Synod's address with --to or --endpoints")
            }
            "redis" | "rediss" | "redis+sentinel" | "rediss+sentinel" => Ok(System::Redis),
            "etcd" | "etcd+tls" => Ok(System::Etcd),
            "kafka" | "kafka+tls" => Ok(System::Kafka),
            "consul" | "consul+tls" => Ok(System::Consul),
            _ => wrong(
                "the URL must start with redis://, rediss://, redis+sentinel://, etcd://, kafka:// \
                 or consul://",
            ),
        }
    }
}

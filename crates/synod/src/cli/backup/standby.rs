//! `synod backups follow`, `lag` and `promote`: a warm standby of a continuous backup.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod::server::BackupRestore;
use synod_base::readable::about;
use synod_client::system_time_ms;
use synod_server::{Promotion, Standby, StandbyStatus};

use super::KeyFile;
use super::moment::{restore_failure, time_text};
use crate::cli::Outcome;
use crate::cli::dates::Date;
use crate::cli::failure::Failure;
use crate::cli::output::{plain, print_objects};
use crate::cli::parse;
use crate::cli::restore::MemberFlags;
use crate::cli::server::start_log;

/// Keep a data directory up to date with a continuous backup, until it is promoted
#[derive(Args, Debug)]
#[command(after_help = "The directory serves nothing until then.

Example:
  synod backups follow s3://backups/synod --data standby")]
pub struct Follow {
    /// Directory or s3://BUCKET/PREFIX; if several clusters write there, a backup file of the right one
    location: String,
    /// Data directory of the standby: an empty one, or one that has followed before
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    key_file: KeyFile,
}

/// Show how far a standby is behind its location
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod backups lag --data standby --max 1m")]
pub struct Lag {
    /// Data directory of the standby
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Exit with 1 if it is further behind than this
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    max: Option<Duration>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// Stop a standby from following, and make it the only member of a new cluster
#[derive(Args, Debug)]
#[command(
    after_help = "If the original cluster still runs, the new one is a copy, and touches nothing outside.

Example:
  synod backups promote --data standby      then: synod server --data standby",
    mut_arg("data", |flag| flag.help("Data directory of the standby")),
    mut_arg("initial_cluster", |flag| flag.help("The name and peer address of this member"))
)]
pub struct Promote {
    #[command(flatten)]
    member: MemberFlags,
    /// Do not look for later cuts in the location
    #[arg(long)]
    as_it_is: bool,
    /// Make it a copy, which touches nothing outside itself until `synod promote`; use it for a drill
    /// [default: only if the original is found alive]
    #[arg(long)]
    copy: bool,
    /// Leave out users and roles; every client will have read and write access
    #[arg(long)]
    without_auth: bool,
    /// Set retention.ms of all topics to -1, so that the records of an old standby are not deleted
    #[arg(long)]
    keep_records: bool,
}

impl Follow {
    pub fn run(self) -> Outcome {
        self.key_file.read()?;
        start_log();
        let opened = Standby::open(&self.data, &self.location, self.key_file.key_file.as_deref());
        let mut standby = opened.map_err(|error| restore_failure(&name_of(&self.data), error))?;
        let data = self.data.clone();
        // The standby may be waiting for a location that is gone, and an exit is safe at any time.
        thread::spawn(move || {
            while !Standby::is_asked_to_stop(&data) {
                thread::sleep(STOP_POLL_INTERVAL);
            }
            eprintln!("synod: the standby is being promoted");
            std::process::exit(0);
        });
        let mut shown = String::new();
        loop {
            let line = match standby.catch_up() {
                Ok(status) => format!("the standby has the cluster as of {}", moment_of(&status)),
                Err(error) => format!("cannot follow {}: {error}", self.location),
            };
            if line != shown {
                writeln!(std::io::stdout(), "{}", plain(&line))?;
                shown = line;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Lag {
    pub fn run(self) -> Outcome {
        let status = Standby::status_of(&self.data)
            .map_err(|error| restore_failure(&name_of(&self.data), error))?;
        let lag = status
            .current_at_ms
            .map(|at_ms| Duration::from_millis(system_time_ms().saturating_sub(at_ms)));
        if self.json {
            print_objects([json!({
                "location": status.source, "moment": status.moment_ms.map(time_text),
                "lag_seconds": lag.map(|lag| lag.as_secs_f64()), "error": status.error,
            })])?;
        } else {
            let mut out = std::io::stdout().lock();
            let behind = lag.map_or("has never caught up with".into(), |lag| {
                format!("is at most {} behind", about(lag))
            });
            writeln!(
                out,
                "the standby has the cluster as of {}, and {behind} {}",
                moment_of(&status),
                plain(&status.source)
            )?;
            if let Some(error) = &status.error {
                writeln!(out, "its last attempt failed: {}", plain(error))?;
            }
        }
        match self.max {
            Some(max) if lag.is_none_or(|lag| lag > max) => Err(Failure::Code(1)),
            _ => Ok(()),
        }
    }
}

impl Promote {
    pub fn run(self) -> Outcome {
        let (member, data) = (self.member.options()?, name_of(&self.member.data));
        if member.initial_cluster.iter().any(|(name, _)| *name != member.name) {
            let why = "a standby becomes a cluster of one member; add the others once it runs";
            return Err(Failure::WrongUse(why.into()));
        }
        start_log();
        let mut options = BackupRestore::new(member, Date::now().seconds());
        options.without_auth = self.without_auth;
        options.keep_records = self.keep_records;
        options.as_copy = self.copy;
        let Promotion { restored, moment_ms, unchecked, newer_backup } =
            Standby::promote(options, self.as_it_is)
                .map_err(|error| restore_failure(&data, error))?;
        if let Some(path) = newer_backup {
            eprintln!(
                "synod: warning: {} is newer than the last cut; restore it instead if it has later data",
                plain(&path)
            );
        }
        if let Some(why) = unchecked {
            eprintln!(
                "synod: warning: the location may have later cuts, but cannot be read: {why}"
            );
        }
        let mut out = std::io::stdout().lock();
        writeln!(out, "promoted {data}, with the cluster as of {}", time_text(moment_ms))?;
        let Some(restored) = restored else { return Ok(()) };
        writeln!(out, "revisions continue after {}", restored.revision)?;
        if restored.is_copy {
            let why = if self.copy { "it is a copy" } else { "its original answers" };
            writeln!(out, "{why}, so it touches nothing outside until `synod promote`")?;
        }
        Ok(())
    }
}

fn moment_of(status: &StandbyStatus) -> String {
    status.moment_ms.map_or("no time yet".into(), time_text)
}

fn name_of(data: &Path) -> String {
    data.display().to_string()
}

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(100);

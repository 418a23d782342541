//! The flags and configuration keys of scheduled backups.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;
use synod::backup::Location;
use synod::server::BackupSchedule;

use super::settings::{Settings, Time};
use crate::cli::failure::Failure;
use crate::cli::parse;

#[derive(Args, Clone, Debug, Default)]
pub struct BackupFlags {
    /// Back up the cluster regularly to this directory or s3://BUCKET/PREFIX; if several nodes have
    /// this flag, one of them takes each backup
    #[arg(long, value_name = "LOCATION")]
    backup_to: Option<String>,
    /// Time between scheduled backups [default: 1d]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    backup_every: Option<Duration>,
    /// Number of scheduled backups to keep [default: 7]
    #[arg(long, value_name = "N")]
    backup_keep: Option<NonZeroUsize>,
}

impl BackupFlags {
    /// The flags override the file.
    pub fn schedule(&self, file: &Settings) -> Result<Option<BackupSchedule>, Failure> {
        let interval = self.backup_every.or(file.backup_every.map(|Time(time)| time));
        let keep = self.backup_keep.or(file.backup_keep);
        let wrong = |why: String| Err(Failure::WrongUse(why));
        let Some(location) = self.backup_to.clone().or(file.backup_to.clone()) else {
            return match interval.is_some() || keep.is_some() {
                true => wrong("--backup-every and --backup-keep require --backup-to".into()),
                false => Ok(None),
            };
        };
        if let Err(error) = Location::open(&location) {
            return wrong(format!("--backup-to {location}: {error}"));
        }
        let (interval, keep) = (interval.unwrap_or(DEFAULT_INTERVAL), keep.unwrap_or(DEFAULT_KEEP));
        if interval < Duration::from_secs(1) {
            return wrong("--backup-every must be at least 1s".into());
        }
        Ok(Some(BackupSchedule { location, interval, keep }))
    }
}

const DEFAULT_INTERVAL: Duration = Duration::from_hours(24);
const DEFAULT_KEEP: NonZeroUsize = NonZeroUsize::new(7).expect("7 is not zero");

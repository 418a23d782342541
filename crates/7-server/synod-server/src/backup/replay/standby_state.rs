//! What a standby keeps in the directory `standby` of its data directory.
//!
//! ```text
//! state.toml        what it follows, and the cut that it has
//! NUMBER/           the engine and segments of one base, and in log/ the files that they may lack
//! promote           asks the following process to stop
//! promotion.backup  the key-value store at the cut, once the promotion has begun
//! ```

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use synod_recovery::{BaseName, LogName};

use crate::data_folder::write_durably;

pub(crate) const DIRECTORY: &str = "standby";
pub(super) const STOP_REQUEST: &str = "promote";
pub(super) const PROMOTION: &str = "promotion.backup";
const STATE: &str = "state.toml";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The location, or one of its backups.
    pub source: String,
    pub key_file: Option<PathBuf>,
    /// When it last had the newest cut of the location, by this machine's clock.
    pub current_at_ms: Option<u64>,
    /// Why the last attempt to follow has failed.
    pub error: Option<String>,
    pub replica: Option<ReplicaState>,
}

/// The directory that has a cut, or the log files that lead to it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ReplicaState {
    pub number: u64,
    pub base: String,
    pub cut: String,
    pub is_paxos: bool,
}

/// How far a standby has come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StandbyStatus {
    pub source: String,
    /// The moment that a promotion would restore, in milliseconds since 1970.
    pub moment_ms: Option<u64>,
    /// When it last had everything that the location had.
    pub current_at_ms: Option<u64>,
    /// Why the last attempt to follow has failed.
    pub error: Option<String>,
}

impl State {
    /// `None` if the data directory is not that of a standby.
    pub fn load(data: &Path) -> io::Result<Option<State>> {
        match fs::read_to_string(data.join(DIRECTORY).join(STATE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => toml::from_str(&text?).map(Some).map_err(damaged),
        }
    }

    /// Removes what a first [`State::save`] has left if it was interrupted, and nothing else.
    pub fn remove_unsaved(data: &Path) -> io::Result<()> {
        let directory = data.join(DIRECTORY);
        let removals =
            [fs::remove_file(directory.join(format!("{STATE}.new"))), fs::remove_dir(directory)];
        let is_expected = |kind| {
            matches!(
                kind,
                ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty | ErrorKind::NotADirectory
            )
        };
        let mut errors = removals.into_iter().filter_map(Result::err);
        errors.find(|error| !is_expected(error.kind())).map_or(Ok(()), Err)
    }

    pub fn save(&self, data: &Path) -> io::Result<()> {
        write_durably(
            &data.join(DIRECTORY),
            STATE,
            &toml::to_string(self).map_err(io::Error::other)?,
        )
    }

    pub fn status(&self) -> io::Result<StandbyStatus> {
        let State { source, current_at_ms, error, replica, .. } = self.clone();
        let moment_ms = replica.map(|replica| replica.cut()).transpose()?.map(|cut| cut.time_ms);
        Ok(StandbyStatus { source, moment_ms, current_at_ms, error })
    }
}

impl ReplicaState {
    pub fn cut(&self) -> io::Result<LogName> {
        LogName::parse(&self.cut).ok_or_else(|| damaged("its cut is not valid"))
    }

    pub fn base(&self) -> io::Result<BaseName> {
        BaseName::parse(&self.base).ok_or_else(|| damaged("its base is not valid"))
    }
}

fn damaged(why: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{DIRECTORY}/{STATE} is damaged: {why}"))
}

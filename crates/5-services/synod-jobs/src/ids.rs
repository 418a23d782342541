//! The IDs of jobs, tasks and workers, in the form used in file names, records and logs.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Longest name of a job or a worker, in bytes.
const MAX_NAME_BYTES: usize = 64;
/// Twelve digits of time, a dash and eight random digits.
const GENERATED_BYTES: usize = 21;

/// Maps come before reduces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TaskKind {
    /// Reads a split.
    Map,
    /// Writes a part file.
    Reduce,
}

impl TaskKind {
    /// `map` or `reduce`.
    pub fn name(self) -> &'static str {
        match self {
            TaskKind::Map => "map",
            TaskKind::Reduce => "reduce",
        }
    }
}

/// Name of a submitted job. Safe as a file name: lower-case letters, digits and dashes only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct JobId(String);

/// Identifies one incarnation of a worker process. Uses the same characters as [`JobId`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct WorkerId(String);

/// The text is not a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid job, task or worker name: `{0}`")]
pub struct BadName(String);

fn checked(text: &str) -> Result<String, BadName> {
    let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if text.is_empty() || text.len() > MAX_NAME_BYTES || !text.bytes().all(fits) {
        return Err(BadName(text.chars().take(MAX_NAME_BYTES).collect()));
    }
    Ok(text.to_owned())
}

macro_rules! name {
    ($name:ident) => {
        impl FromStr for $name {
            type Err = BadName;
            fn from_str(text: &str) -> Result<Self, BadName> {
                checked(text).map($name)
            }
        }

        impl TryFrom<String> for $name {
            type Error = BadName;
            fn try_from(text: String) -> Result<Self, BadName> {
                checked(&text).map($name)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

name!(JobId);
name!(WorkerId);

impl JobId {
    /// A generated ID ends with its time and a random number, which may follow a team's name.
    fn sort_key(&self) -> (&str, &str) {
        (&self.0[self.0.len().saturating_sub(GENERATED_BYTES)..], &self.0)
    }

    /// The team of an ID of the form `TEAM--REST`, and the rest.
    #[doc(hidden)]
    pub fn split_team(&self) -> (Option<&str>, &str) {
        match self.0.split_once("--") {
            Some((team, rest)) => (Some(team), rest),
            None => (None, &self.0),
        }
    }

    /// How the IDs of a team's jobs begin. No team's prefix begins with that of another.
    #[doc(hidden)]
    pub fn team_prefix(team: &str) -> Result<String, &'static str> {
        if team.len() > 40 || team.split('-').any(|word| checked(word).is_err()) {
            return Err("a team's name has up to 40 characters: a-z, 0-9 and single inner dashes");
        }
        Ok(format!("{team}--"))
    }
}

/// By the time of submission, whatever the team.
impl Ord for JobId {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.sort_key().cmp(&other.sort_key())
    }
}

impl PartialOrd for JobId {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// One task of a job, written `m000012` or `r000003`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TaskId {
    pub kind: TaskKind,
    /// Index of the split, or the partition.
    pub number: u32,
}

impl TaskId {
    /// The map task of a split.
    pub fn map(number: u32) -> TaskId {
        TaskId { kind: TaskKind::Map, number }
    }

    /// The reduce task of a partition.
    pub fn reduce(number: u32) -> TaskId {
        TaskId { kind: TaskKind::Reduce, number }
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            TaskKind::Map => 'm',
            TaskKind::Reduce => 'r',
        };
        write!(f, "{kind}{:06}", self.number)
    }
}

impl TryFrom<String> for TaskId {
    type Error = BadName;
    fn try_from(text: String) -> Result<Self, BadName> {
        text.parse()
    }
}

impl From<TaskId> for String {
    fn from(task: TaskId) -> String {
        task.to_string()
    }
}

impl FromStr for TaskId {
    type Err = BadName;
    fn from_str(text: &str) -> Result<Self, BadName> {
        let bad = || BadName(text.chars().take(MAX_NAME_BYTES).collect());
        let (kind, digits) = match text.split_at_checked(1) {
            Some(("m", digits)) => (TaskKind::Map, digits),
            Some(("r", digits)) => (TaskKind::Reduce, digits),
            _ => return Err(bad()),
        };
        if digits.len() < 6 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(bad());
        }
        Ok(TaskId { kind, number: digits.parse().map_err(|_| bad())? })
    }
}

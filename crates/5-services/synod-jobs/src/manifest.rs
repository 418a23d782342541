//! The description of a job's output: per task, and as the manifest in `_SUCCESS`.

use crate::counters::Counters;
use crate::given_up::GivenUp;
use crate::side_files::SideFile;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use crate::deprecated::manifest::*;

/// A part file and what was counted for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReduceOutput {
    /// The partition; without reduce tasks, the split.
    pub partition: u32,
    /// Bytes of the part file.
    pub bytes: u64,
    pub records: u64,
    /// CRC32C of its bytes.
    pub crc32c: u32,
    /// Counts of this task.
    pub counters: Counters,
    /// Files beside the part file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub side_files: Vec<SideFile>,
}

/// One published part file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Name within the output folder.
    pub name: String,
    pub bytes: u64,
    pub records: u64,
    /// CRC32C of its bytes.
    pub crc32c: u32,
}

/// The parts of a manifest other than its files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobStats {
    /// What the job counted.
    pub counters: Counters,
    /// The tasks that it went on without.
    pub given_up: Vec<GivenUp>,
}

impl From<Counters> for JobStats {
    fn from(counters: Counters) -> JobStats {
        JobStats { counters, given_up: Vec::new() }
    }
}

/// Content of `_SUCCESS`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Name of the job.
    pub job: String,
    /// The job ID, if it ran on a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The part files in order of their partitions.
    pub parts: Vec<Part>,
    /// Files that tasks have written beside them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub side_files: Vec<SideFile>,
    /// What the job counted, also how many tasks it went on without.
    pub counters: Counters,
    /// Those tasks, the first 1,000 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_up: Vec<GivenUp>,
    /// What was omitted to fit the manifest in a cluster record. `_SUCCESS` is always complete.
    #[serde(default, skip_serializing_if = "Cut::is_nothing")]
    pub cut: Cut,
}

/// The numbers of items omitted from a manifest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    #[serde(default)]
    pub parts: u64,
    #[serde(default)]
    pub side_files: u64,
    /// Counters of the job's own.
    #[serde(default)]
    pub counters: u64,
}

impl Cut {
    /// Whether nothing was omitted.
    pub fn is_nothing(&self) -> bool {
        *self == Cut::default()
    }
}

//! Where a reduce finds its partition of a map output.

use crate::cluster::records::UnreadableRecord;
use crate::failure::shortened;
use crate::ids::{TaskId, WorkerId};
use crate::run::writer::Section;
use std::path::PathBuf;

/// Name of a map attempt's file in the worker's folder for the job.
pub fn map_file_name(task: TaskId, attempt: u32) -> String {
    format!("{task}-{attempt}.run")
}

/// Where one partition of one map output is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MapLocation {
    pub map: TaskId,
    /// Its winning attempt.
    pub attempt: u32,
    pub worker: WorkerId,
    /// `host:port` of that worker; `None` if it is this one.
    pub address: Option<String>,
    /// The file as this process may be able to open it, if that worker is on the same machine.
    pub file: Option<PathBuf>,
    /// Where in the file.
    pub section: Section,
    /// Checksum of the file's index, see [`RunIndex::checksum`](crate::run::writer::RunIndex::checksum).
    pub index_crc32c: u32,
}

impl MapLocation {
    /// Describes the location in an error message.
    pub(super) fn describe(&self) -> String {
        let address = self.address.as_deref().unwrap_or("this worker");
        format!("of task {}, attempt {}, at {address}", self.map, self.attempt)
    }

    pub(crate) fn report(&self, message: &str) -> UnreadableRecord {
        UnreadableRecord {
            attempt: self.attempt,
            worker: self.worker.clone(),
            message: shortened(message),
        }
    }
}

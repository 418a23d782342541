//! Options of a local run that are not part of the spec.

use crate::stores::Stores;
use crate::task::TaskLog;
use std::collections::BTreeSet;

/// Options of a local run that are not part of the spec.
pub struct LocalOptions<'a> {
    /// Where inputs are read from.
    pub stores: &'a Stores,
    /// Receives the log lines of all tasks.
    pub log: &'a dyn TaskLog,
    /// The only map tasks to run, to look at one with a debugger; the reduce tasks get what they give. All
    /// run on the calling thread, and the splits are those of the whole job.
    pub only_maps: Option<&'a BTreeSet<u32>>,
}

//! The settings of a worker.

use std::time::Duration;

use synod_jobs::Jobs;
use synod_jobs::cluster::Limits;

use crate::memory;

/// How this node takes part in jobs.
#[derive(Clone, Debug)]
pub struct JobsOptions {
    /// Whether this node runs jobs. A job reads and writes files as the user that this server runs as.
    pub enabled: bool,
    /// The jobs that it knows: the built-in ones, and those that the program adds to them.
    pub known: Jobs,
    /// Tasks at a time; `None`: one per core.
    pub slots: Option<u32>,
    /// Total memory for this node's tasks, whatever a job requests; `None`: half of the memory available to
    /// this process, after subtracting its node's budget. Programs that a job runs are not counted.
    pub memory_bytes: Option<u64>,
    /// Whether jobs may run programs with this server's rights; `None`: only if nobody but this
    /// machine can reach it.
    pub commands: Option<bool>,
    /// A worker that is silent for this long has lost its tasks, seconds.
    pub lease_seconds: i64,
    /// How long a node stays registered after the last job, so that the next one starts at once.
    pub linger: Duration,
    /// How often running attempts report their progress, if it has changed.
    pub tell_interval: Duration,
    /// The coordinator's time limits.
    pub limits: Limits,
    /// The percentage of free disk space that each job may use to prefetch map output from other machines
    /// while maps run; 0 disables prefetching.
    pub ahead_percent: u8,
}

impl Default for JobsOptions {
    fn default() -> Self {
        JobsOptions {
            enabled: true,
            known: Jobs::built_in(),
            slots: None,
            memory_bytes: None,
            commands: None,
            lease_seconds: 5,
            linger: Duration::from_secs(10),
            tell_interval: Duration::from_secs(2),
            limits: Limits::default(),
            ahead_percent: 10,
        }
    }
}

impl JobsOptions {
    /// The memory budget of all tasks: as configured, or else derived from the machine's memory, if known.
    #[must_use]
    pub fn budget_bytes(&self) -> Option<u64> {
        self.memory_bytes.or_else(memory::half_of_this_machine)
    }

    /// Sets the default memory limit for jobs that share their process with a node of this budget.
    #[doc(hidden)]
    #[must_use]
    pub fn beside_node(mut self, node_budget_bytes: u64) -> Self {
        self.memory_bytes =
            self.memory_bytes.or_else(|| memory::default_for_jobs(node_budget_bytes));
        self
    }

    /// Tasks at a time.
    pub(crate) fn slots(&self) -> u32 {
        let cores = || synod_net::cores::core_count().get() as u32;
        self.slots.unwrap_or_else(cores).max(1)
    }

    /// Fails if the configured memory is too small for the number of slots.
    pub fn check(&self) -> Result<(), TooLittleMemory> {
        let slots = self.slots();
        let (given_bytes, least_bytes) = (self.memory_bytes, memory::least_for(slots));
        match given_bytes.filter(|given| self.enabled && *given < least_bytes) {
            Some(given_bytes) => Err(TooLittleMemory { given_bytes, slots, least_bytes }),
            None => Ok(()),
        }
    }
}

/// The configured memory does not suffice for the configured number of concurrent tasks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{slots} concurrent job tasks need {least_bytes} bytes of memory, not {given_bytes}")]
pub struct TooLittleMemory {
    pub given_bytes: u64,
    pub slots: u32,
    pub least_bytes: u64,
}

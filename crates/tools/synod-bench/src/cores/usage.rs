//! The CPU time of a node's threads. It comes from `/proc` and their names, so that any version has
//! it.
//!
//! A long task that the event loop's thread has started counts for the loop here, unlike in the
//! metrics.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context, Result};
use synod_base::thread_times::ThreadKind;

use crate::process::cpu;

/// CPU times since the node's start, or between two readings.
pub struct Usage {
    /// Includes threads that have ended.
    pub total: Duration,
    /// By thread ID.
    threads: BTreeMap<String, (ThreadKind, Duration)>,
}

impl Usage {
    pub fn read(process_id: u32) -> Result<Usage> {
        let (process, mut threads) = (process_id.to_string(), BTreeMap::new());
        let directory = format!("/proc/{process}/task");
        for entry in fs::read_dir(&directory).context(directory)? {
            let entry = entry?;
            let id = entry.file_name().to_string_lossy().into_owned();
            let name = match fs::read_to_string(entry.path().join("comm")) {
                Ok(name) => name,
                Err(error) if has_ended(&error) => continue,
                Err(error) => return Err(error).context("cannot read the name of a thread"),
            };
            let kind = if id == process { ThreadKind::Loop } else { kind_of(name.trim_end()) };
            let used = cpu(&format!("{process}/task/{id}"));
            threads.insert(id, (kind, used));
        }
        Ok(Usage { total: cpu(&process), threads })
    }

    pub fn since(mut self, earlier: &Usage) -> Usage {
        self.total = self.total.saturating_sub(earlier.total);
        for (id, (_, used)) in &mut self.threads {
            *used =
                used.saturating_sub(earlier.threads.get(id).map_or(Duration::ZERO, |old| old.1));
        }
        self
    }

    /// Threads that have ended count as [`ThreadKind::Other`].
    pub fn of(&self, kind: ThreadKind) -> Duration {
        if kind != ThreadKind::Other {
            return self.each(kind).sum();
        }
        let known = self.threads.values().filter(|thread| thread.0 != kind);
        self.total.saturating_sub(known.map(|thread| thread.1).sum())
    }

    /// The stage that more cores cannot divide and that has used most time. The load is taken to be
    /// even over its partitions.
    pub fn busiest_serial_stage(&self, partitions: u32) -> (ThreadKind, Duration) {
        use ThreadKind::{Engine, Loop, Partition, Wal};
        let others = [
            (Wal, self.of(Wal)),
            (Engine, self.each(Engine).max().unwrap_or_default()),
            (Partition, self.of(Partition) / partitions.max(1)),
        ];
        others.into_iter().fold((Loop, self.of(Loop)), |a, b| if b.1 > a.1 { b } else { a })
    }

    fn each(&self, kind: ThreadKind) -> impl Iterator<Item = Duration> {
        self.threads.values().filter(move |thread| thread.0 == kind).map(|thread| thread.1)
    }
}

fn kind_of(thread_name: &str) -> ThreadKind {
    match thread_name {
        "synod-loop" => ThreadKind::Loop,
        name => ThreadKind::named(name.split_once('-').map_or(name, |(prefix, _)| prefix)),
    }
}

fn has_ended(error: &std::io::Error) -> bool {
    error.kind() == ErrorKind::NotFound
        || error.raw_os_error() == Some(rustix::io::Errno::SRCH.raw_os_error())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(total: u64, threads: &[(&str, u64)]) -> Usage {
        let thread = |&(name, seconds): &(&str, u64)| {
            (name.to_owned(), (kind_of(name), Duration::from_secs(seconds)))
        };
        Usage { total: Duration::from_secs(total), threads: threads.iter().map(thread).collect() }
    }

    #[test]
    fn the_bound_comes_from_the_busiest_stage_that_cannot_be_divided() {
        let threads = [
            ("synod-loop", 5),
            ("network-0", 20),
            ("engine-flush", 3),
            ("engine-compact", 3),
            ("partition-0", 4),
            ("partition-1", 4),
            ("synod-blocking", 1),
        ];
        let used = usage(43, &threads).since(&usage(1, &[("synod-loop", 1)]));
        assert_eq!(used.of(ThreadKind::Other), Duration::from_secs(4));
        assert_eq!(used.busiest_serial_stage(1), (ThreadKind::Partition, Duration::from_secs(8)));
        assert_eq!(used.busiest_serial_stage(8), (ThreadKind::Loop, Duration::from_secs(4)));
    }
}

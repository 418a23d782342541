//! The memory limit for tasks on this machine, which caps what jobs request.
//!
//! The defaults divide the memory that is available to the process: the machine's memory, or its
//! lowest cgroup limit. A node's budget is half of it, and its jobs get half of what that budget
//! leaves. A dedicated worker has no node, so its jobs get half of all. The rest is for whatever no
//! budget counts, such as the key index, programs that jobs run, and other processes.

use std::fs;
use std::path::Path;

use synod_jobs::JobSpec;
use synod_jobs::memory_limit::MemoryLimit;

/// The minimum for one task: its smallest buffer, its IO buffers, and two merge sources.
const LEAST_TASK_BYTES: u64 = 1 << 20;

/// Jobs get this much by default even if the node's budget leaves less, so that they can still run.
const LEAST_DEFAULT_BYTES: u64 = 16 << 20;

/// The minimum memory for this many concurrent tasks.
pub(super) fn least_for(slots: u32) -> u64 {
    LEAST_TASK_BYTES * u64::from(slots)
}

/// Half of the memory available to this process, less if its address space is limited; `None` if unknown.
pub fn half_of_this_machine() -> Option<u64> {
    default_for_jobs(0)
}

/// The default limit of the jobs in a process whose node has this budget; `None` if unknown.
pub(super) fn default_for_jobs(node_budget_bytes: u64) -> Option<u64> {
    let share = memory_below(Path::new("/")).map(|bytes| share_of_jobs(bytes, node_budget_bytes));
    let limited = MemoryLimit::of_this_process().map(|limit| limit.for_jobs());
    share.into_iter().chain(limited).min()
}

fn share_of_jobs(available_bytes: u64, node_budget_bytes: u64) -> u64 {
    (available_bytes.saturating_sub(node_budget_bytes) / 2).max(LEAST_DEFAULT_BYTES)
}

/// Caps a job's memory at `own_bytes`. Also returns a warning if that is less than the job requests.
pub(super) fn within(spec: &JobSpec, own_bytes: Option<u64>) -> (JobSpec, Option<String>) {
    let asked = spec.memory_bytes;
    let Some(own) = own_bytes.filter(|own| *own < asked) else { return (spec.clone(), None) };
    let why = format!(
        "this node limits jobs to {} MiB of memory (--job-memory), but the job requests {} MiB: \
         it runs with the lower limit",
        own >> 20,
        asked >> 20
    );
    (spec.clone().within_memory(own), Some(why))
}

/// The memory available to this process, according to `proc` and `sys` under `root`.
fn memory_below(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    let machine = kibibytes << 10;
    Some(group_limit(root).map_or(machine, |limit| limit.min(machine)))
}

/// The least limit of the control groups that this process is in.
fn group_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let limits = groups.lines().flat_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (kinds, group) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let (folder, files): (&str, &[&str]) = match kinds {
            // Version 2 throttles a group above `memory.high`, and kills above `memory.max`.
            "" => ("sys/fs/cgroup", &["memory.high", "memory.max"]),
            // Version 1 has a hierarchy for each controller.
            kinds if kinds.split(',').any(|kind| kind == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return Vec::new(),
        };
        let folder = root.join(folder);
        let mut paths = Vec::new();
        // A cgroup's limit applies to its descendants. In a container, some of these paths may not exist.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            paths.extend(files.iter().map(|file| folder.join(group).join(file)));
        }
        paths
    });
    // Without a limit the file says `max`, or a number that no machine has.
    limits.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// A machine of 8 GiB with these further files.
    fn machine(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let meminfo = ("proc/meminfo", "MemTotal:        8388608 kB\nMemFree:  12 kB\n");
        for (name, text) in [meminfo].iter().chain(files) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_below(root.path())
    }

    #[test]
    fn the_least_limit_of_machine_and_control_groups_holds() {
        assert_eq!(machine(&[]), Some(8 * GIB));
        let group = |of: &'static str| ("proc/self/cgroup", of);
        let v2 = group("0::/a/b\n");
        assert_eq!(machine(&[v2]), Some(8 * GIB));
        let inner = ("sys/fs/cgroup/a/b/memory.max", "max\n");
        let outer = ("sys/fs/cgroup/a/memory.max", "2147483648\n");
        assert_eq!(machine(&[v2, inner, outer]), Some(2 * GIB));
        // As a container sees it.
        let own = ("sys/fs/cgroup/memory.max", "1073741824\n");
        assert_eq!(machine(&[group("0::/\n"), own]), Some(GIB));
        assert_eq!(machine(&[v2, own]), Some(GIB));
        let v1 = group("5:cpu,cpuacct:/x\n4:memory:/x\n");
        let none = ("sys/fs/cgroup/memory/x/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(machine(&[v1, none]), Some(8 * GIB));
        let some = ("sys/fs/cgroup/memory/x/memory.limit_in_bytes", "3221225472\n");
        assert_eq!(machine(&[v1, some]), Some(3 * GIB));
        assert_eq!(memory_below(Path::new("/nowhere")), None);
    }

    #[test]
    fn memory_high_counts_like_memory_max() {
        let group = ("proc/self/cgroup", "0::/a/b\n");
        let max = ("sys/fs/cgroup/a/b/memory.max", "2147483648\n");
        let high = |text: &'static str| ("sys/fs/cgroup/a/memory.high", text);
        assert_eq!(machine(&[group, high("1073741824\n")]), Some(GIB));
        assert_eq!(machine(&[group, max, high("1073741824\n")]), Some(GIB));
        assert_eq!(machine(&[group, max, high("3221225472\n")]), Some(2 * GIB));
        assert_eq!(machine(&[group, max, high("max\n")]), Some(2 * GIB));
    }

    #[test]
    fn jobs_get_half_of_what_the_budget_of_their_node_leaves() {
        assert_eq!(share_of_jobs(8 * GIB, 0), 4 * GIB);
        assert_eq!(share_of_jobs(8 * GIB, 4 * GIB), 2 * GIB);
        assert_eq!(share_of_jobs(8 * GIB, 6 * GIB), GIB);
        assert_eq!(share_of_jobs(8 * GIB, 8 * GIB), LEAST_DEFAULT_BYTES);
        assert_eq!(share_of_jobs(8 * GIB, 9 * GIB), LEAST_DEFAULT_BYTES);
    }

    #[test]
    fn only_a_default_limit_depends_on_the_budget_of_the_node() {
        let given = crate::JobsOptions { memory_bytes: Some(3 * GIB), ..Default::default() };
        assert_eq!(given.beside_node(u64::MAX).budget_bytes(), Some(3 * GIB));
        let default = crate::JobsOptions::default().beside_node(u64::MAX);
        assert_eq!(default.budget_bytes(), default_for_jobs(u64::MAX));
    }

    #[test]
    fn a_job_gets_what_it_asks_for_or_what_there_is_and_takes_the_same_records() {
        let asks = JobSpec { memory_bytes: 4 * GIB, ..JobSpec::new("sort", ["in"], "out") };
        for own in [None, Some(4 * GIB), Some(5 * GIB)] {
            assert_eq!(within(&asks, own), (asks.clone(), None));
        }
        let (gets, why) = within(&asks, Some(GIB / 2));
        assert_eq!(gets.memory_bytes, GIB / 2);
        assert!(gets.max_record() == asks.max_record(), "which are too long is the job's to say");
        let why = why.unwrap();
        assert!(why.contains("512 MiB") && why.contains("4096"), "{why}");
    }
}

//! [`ThreadTimes`]: the CPU time that each kind of a node's threads has used.
//!
//! A thread registers when it starts, and the kernel does the counting, so running costs nothing.
//! Threads are not found by their names, because a process may have several nodes and a program's
//! own threads. Only Linux has the files in `/proc`; elsewhere [`ThreadTimes::read`] fails.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use crate::lock;

/// The threads of one node. Clones share their state.
#[derive(Clone, Debug)]
pub struct ThreadTimes(Arc<Mutex<State>>);

/// What a thread does for its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ThreadKind {
    /// The event loop and its standby.
    Loop,
    Wal,
    Engine,
    Partition,
    Network,
    Peer,
    Background,
    Gateway,
    Sql,
    /// The rest of the process. No thread registers as this.
    Other,
}

/// The threads of one kind at one moment.
#[derive(Clone, Debug)]
pub struct KindUsage {
    pub kind: ThreadKind,
    /// Includes threads that have ended, and never decreases.
    pub cpu: Duration,
    pub thread_count: usize,
    /// The number and the CPU time of each registered thread. A later thread may reuse a number.
    pub threads: Vec<(usize, Duration)>,
}

/// Refers to a registered thread, from any thread. It must not outlive the registration.
#[derive(Clone, Debug)]
pub struct CountedThread {
    times: ThreadTimes,
    number: usize,
}

/// Ends the registration when it is dropped, which must happen on the registered thread.
#[must_use]
pub struct Registration {
    thread: CountedThread,
    previous: Option<CountedThread>,
}

#[derive(Debug)]
struct State {
    has_process: bool,
    /// By [`ThreadKind`].
    totals: [Duration; ThreadKind::ALL.len()],
    threads: BTreeMap<usize, Thread>,
}

#[derive(Debug)]
struct Thread {
    kind: ThreadKind,
    stat_path: Result<PathBuf, io::ErrorKind>,
    /// The part of its CPU time that is in the totals.
    cpu: Duration,
}

impl ThreadTimes {
    /// For a node that has its process to itself. The rest of the process is [`ThreadKind::Other`].
    pub fn of_process() -> Self {
        Self::new(true)
    }

    /// For a node inside another program. It reports no [`ThreadKind::Other`].
    pub fn of_embedded_node() -> Self {
        Self::new(false)
    }

    fn new(has_process: bool) -> Self {
        let state = State { has_process, totals: Default::default(), threads: BTreeMap::new() };
        ThreadTimes(Arc::new(Mutex::new(state)))
    }

    /// Those with which the calling thread is registered.
    pub fn current() -> Option<Self> {
        CountedThread::current().map(|thread| thread.times)
    }

    /// Counts the calling thread, and those that it starts with [`counted`].
    pub fn register(&self, kind: ThreadKind) -> Registration {
        let link = fs::read_link("/proc/thread-self").map_err(|error| error.kind());
        let stat_path = link.map(|link| Path::new("/proc").join(link).join("stat"));
        let mut state = lock(&self.0);
        let number = (0..=state.threads.len()).find(|number| !state.threads.contains_key(number));
        let number = number.expect("there are more numbers than threads");
        state.threads.insert(number, Thread { kind, stat_path, cpu: Duration::ZERO });
        let thread = CountedThread { times: self.clone(), number };
        Registration { previous: CURRENT.replace(Some(thread.clone())), thread }
    }

    /// Asks the kernel about every thread. Fails if it does not answer for one of them.
    pub fn read(&self) -> io::Result<Vec<KindUsage>> {
        let mut state = lock(&self.0);
        // The process is read first, so that the rest is never overestimated.
        let process = state.has_process.then(|| read_stat(Path::new("/proc/self/stat")));
        let process = process.transpose()?;
        let State { totals, threads, .. } = &mut *state;
        threads.values_mut().try_for_each(|thread| thread.update(totals))?;
        let mut all = Vec::new();
        for kind in ThreadKind::ALL.into_iter().filter(|kind| *kind != ThreadKind::Other) {
            let of_kind = threads.iter().filter(|(_, thread)| thread.kind == kind);
            let threads = Vec::from_iter(of_kind.map(|(number, thread)| (*number, thread.cpu)));
            let (cpu, thread_count) = (totals[kind as usize], threads.len());
            all.push(KindUsage { kind, cpu, thread_count, threads });
        }
        if let Some(process) = process {
            let kind = ThreadKind::Other;
            let rest = process.cpu.saturating_sub(all.iter().map(|usage| usage.cpu).sum());
            let cpu = rest.max(totals[kind as usize]);
            totals[kind as usize] = cpu;
            let thread_count = process.thread_count.saturating_sub(threads.len());
            all.push(KindUsage { kind, cpu, thread_count, threads: Vec::new() });
        }
        Ok(all)
    }
}

/// Wraps the body of a new thread, which then counts for the caller's node, if the caller has one.
pub fn counted<T>(kind: ThreadKind, work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let times = ThreadTimes::current().filter(|_| kind != ThreadKind::Other);
    move || {
        let _registration = times.map(|times| times.register(kind));
        work()
    }
}

impl ThreadKind {
    /// In the order of their declaration.
    pub const ALL: [ThreadKind; 10] = [
        Self::Loop,
        Self::Wal,
        Self::Engine,
        Self::Partition,
        Self::Network,
        Self::Peer,
        Self::Background,
        Self::Gateway,
        Self::Sql,
        Self::Other,
    ];

    /// The value of the metrics' label `kind`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Loop => "loop",
            Self::Wal => "wal",
            Self::Engine => "engine",
            Self::Partition => "partition",
            Self::Network => "network",
            Self::Peer => "peer",
            Self::Background => "background",
            Self::Gateway => "gateway",
            Self::Sql => "sql",
            Self::Other => "other",
        }
    }

    /// The kind whose [name](Self::name) this is, or else [`ThreadKind::Other`].
    pub fn named(name: &str) -> Self {
        Self::ALL.into_iter().find(|kind| kind.name() == name).unwrap_or(Self::Other)
    }
}

impl CountedThread {
    /// The calling thread, if it is registered.
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Counts the thread's further time for another kind.
    pub fn set_kind(&self, kind: ThreadKind) {
        let State { totals, threads, .. } = &mut *lock(&self.times.0);
        if let Some(thread) = threads.get_mut(&self.number).filter(|thread| thread.kind != kind) {
            // After a failure, the time since the last reading goes to the new kind.
            drop(thread.update(totals));
            thread.kind = kind;
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        CURRENT.set(self.previous.take());
        let State { totals, threads, .. } = &mut *lock(&self.thread.times.0);
        if let Some(mut thread) = threads.remove(&self.thread.number) {
            // After a failure, the time since the last reading stays in the rest of the process.
            drop(thread.update(totals));
        }
    }
}

impl Thread {
    fn update(&mut self, totals: &mut [Duration]) -> io::Result<()> {
        let path = self.stat_path.as_ref().map_err(|kind| io::Error::from(*kind))?;
        let added = read_stat(path)?.cpu.saturating_sub(self.cpu);
        self.cpu += added;
        totals[self.kind as usize] += added;
        Ok(())
    }
}

/// The fields of a `stat` file; see proc_pid_stat(5).
#[derive(PartialEq, Debug)]
struct Stat {
    /// In user and kernel mode.
    cpu: Duration,
    thread_count: usize,
}

fn read_stat(path: &Path) -> io::Result<Stat> {
    let stat = parse_stat(&String::from_utf8_lossy(&fs::read(path)?));
    stat.ok_or_else(|| io::Error::other(format!("{} has an unknown format", path.display())))
}

fn parse_stat(text: &str) -> Option<Stat> {
    // The second field is the name, which may contain anything.
    let after_name = text.rsplit_once(") ")?.1;
    let field = |number: usize| after_name.split(' ').nth(number - 3)?.parse::<u64>().ok();
    let cpu = Duration::from_millis((field(14)? + field(15)?) * TICK_MS);
    Some(Stat { cpu, thread_count: usize::try_from(field(20)?).ok()? })
}

thread_local! {
    static CURRENT: RefCell<Option<CountedThread>> = const { RefCell::new(None) };
}

/// The unit of `/proc` on x86-64 and ARM, whatever the kernel's timer frequency is.
const TICK_MS: u64 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_are_found_behind_any_name() {
        let stat = "7 (a) b) 1 (c) S 1 7 7 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 4 0 9 1 1";
        assert_eq!(parse_stat(stat), Some(Stat { cpu: Duration::from_secs(3), thread_count: 4 }));
        assert_eq!(parse_stat("7 (a) S 1"), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn time_stays_with_its_kind_after_the_thread_has_changed_its_kind_or_ended() {
        let times = ThreadTimes::of_embedded_node();
        let usage = |kind: ThreadKind| times.read().unwrap().swap_remove(kind as usize);
        let _registration = times.register(ThreadKind::Loop);
        let work = counted(ThreadKind::Wal, || {
            while usage(ThreadKind::Wal).cpu.is_zero() {}
            CountedThread::current().unwrap().set_kind(ThreadKind::Partition);
            let wal = usage(ThreadKind::Wal);
            while usage(ThreadKind::Partition).cpu.is_zero() {}
            (wal, usage(ThreadKind::Partition))
        });
        let (wal, partition) = std::thread::scope(|scope| scope.spawn(work).join().unwrap());
        assert_eq!((wal.thread_count, partition.thread_count), (0, 1));
        assert_eq!(usage(ThreadKind::Wal).cpu, wal.cpu);
        assert!(usage(ThreadKind::Partition).cpu >= partition.cpu);
        assert_eq!(usage(ThreadKind::Partition).thread_count, 0);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn only_a_node_that_has_the_process_reports_the_rest_of_it() {
        let has_other = |times: ThreadTimes| {
            times.read().unwrap().iter().any(|usage| usage.kind == ThreadKind::Other)
        };
        assert!(has_other(ThreadTimes::of_process()));
        assert!(!has_other(ThreadTimes::of_embedded_node()));
    }

    #[test]
    fn a_thread_that_cannot_be_measured_is_an_error_and_not_zero() {
        let times = ThreadTimes::of_embedded_node();
        let stat_path = Err(io::ErrorKind::NotFound);
        let thread = Thread { kind: ThreadKind::Loop, stat_path, cpu: Duration::ZERO };
        lock(&times.0).threads.insert(0, thread);
        assert_eq!(times.read().unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}

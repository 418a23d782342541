//! Terminates a process group with SIGTERM and then SIGKILL, and reaps its leader.
//!
//! The leader is not reaped until the group has been signalled for the last time. While it is a zombie, its
//! ID cannot be reused by another group.

use super::sandbox::PidNamespace;
use super::watchdog;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process_group, waitid, waitpid,
};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

#[doc(hidden)]
pub use crate::deprecated::streaming_child_end::*;

/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_millis(250);
/// The polling interval on systems without exit notification.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The leader of a process group that this process has started.
#[derive(Debug)]
pub struct ProcessGroup {
    /// The spawned process. With a PID namespace, it only holds the pipes, and `pid` is another process.
    leader: Child,
    pid: Pid,
    namespace: Option<PidNamespace>,
    #[cfg(target_os = "linux")]
    exit: Option<std::os::fd::OwnedFd>,
    reaped: Option<ExitStatus>,
}

impl ProcessGroup {
    /// For a child that was started as the leader of a group of its own.
    pub fn new(leader: Child) -> ProcessGroup {
        let pid = Pid::from_child(&leader);
        ProcessGroup::led_by(pid, leader, None)
    }

    /// For the group of `pid`, which is `leader` itself or was started by it in `namespace`.
    pub(super) fn led_by(pid: Pid, leader: Child, namespace: Option<PidNamespace>) -> ProcessGroup {
        watchdog::watch(pid);
        ProcessGroup {
            #[cfg(target_os = "linux")]
            exit: rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty()).ok(),
            leader,
            pid,
            namespace,
            reaped: None,
        }
    }

    /// The child, for its pipes.
    pub fn leader(&mut self) -> &mut Child {
        &mut self.leader
    }

    /// The leader's exit code as defined by [`code_of`], if it has exited. Does not reap it.
    pub fn ended_with(&self) -> Option<i32> {
        if let Some(status) = self.reaped {
            return Some(code_of(status));
        }
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        match waitid(WaitId::Pid(self.pid), options) {
            Ok(None) => None,
            Ok(Some(status)) => {
                let signal = status.terminating_signal().map(|signal| 128 + signal);
                Some(status.exit_status().or(signal).unwrap_or(-1))
            }
            // It was reaped elsewhere.
            Err(_) => Some(-1),
        }
    }

    /// Waits for the leader to exit. Returns `false` on timeout.
    pub fn wait_for_end(&self, most: Duration) -> bool {
        let start = Instant::now();
        loop {
            if self.ended_with().is_some() {
                return true;
            }
            let passed = start.elapsed();
            if passed >= most {
                return false;
            }
            self.pause(most - passed);
        }
    }

    /// Waits for a sign of the leader's end, at most so long.
    fn pause(&self, most: Duration) {
        #[cfg(target_os = "linux")]
        if let Some(exit) = &self.exit {
            // Interrupted or not: the caller looks again.
            let _ = poll(&mut [PollFd::new(exit, PollFlags::IN)], Some(&timespec(most)));
            return;
        }
        let _ = poll(&mut [], Some(&timespec(most.min(POLL_INTERVAL))));
    }

    /// Kills the rest of the group and returns the leader's exit status. A running leader first gets
    /// SIGTERM.
    pub fn end(&mut self) -> io::Result<ExitStatus> {
        if let Some(status) = self.reaped {
            return Ok(status);
        }
        if self.ended_with().is_none() {
            let _ = kill_process_group(self.pid, Signal::TERM);
            self.wait_for_end(GRACE);
        }
        // This fails harmlessly if the group is empty.
        let _ = kill_process_group(self.pid, Signal::KILL);
        watchdog::forget(self.pid);
        let mut status = self.leader.wait()?;
        if let Some(namespace) = self.namespace.take() {
            status = reap(self.pid)?;
            // This kills the processes that have left the group.
            drop(namespace);
        }
        self.reaped = Some(status);
        Ok(status)
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

/// Waits for a child process that has no `Child`.
pub(super) fn reap(process: Pid) -> io::Result<ExitStatus> {
    let ended = rustix::io::retry_on_intr(|| waitpid(Some(process), WaitOptions::empty()))?;
    let (_, status) = ended.expect("a blocking wait returns a status");
    Ok(ExitStatus::from_raw(status.as_raw()))
}

/// Converts a timeout for a system call.
pub fn timespec(duration: Duration) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(duration.subsec_nanos()),
    }
}

/// The exit code, or 128 plus the number of the terminating signal.
pub fn code_of(status: ExitStatus) -> i32 {
    match (status.code(), status.signal()) {
        (Some(code), _) => code,
        (None, Some(signal)) => 128 + signal,
        (None, None) => -1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    fn start(script: &str) -> (ProcessGroup, BufReader<std::process::ChildStdout>) {
        let mut child = Command::new("/bin/sh")
            .args(["-c", script])
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        (ProcessGroup::new(child), out)
    }

    fn is_alive(pid: &str) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['Z', 'X']))
    }

    /// Waits until the process is gone: it closes its pipes a moment before.
    fn assert_gone(pid: &str) {
        let start = Instant::now();
        while is_alive(pid) {
            assert!(start.elapsed() < Duration::from_secs(60), "process {pid} is still there");
            std::thread::yield_now();
        }
    }

    fn first_line(out: &mut impl BufRead) -> String {
        let mut line = String::new();
        out.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    #[test]
    fn a_group_that_ignores_the_request_is_killed_with_its_children() {
        let script = "trap '' TERM; sh -c 'trap \"\" TERM; echo $$; while :; do sleep 1; done'";
        let (mut group, mut out) = start(script);
        let child = first_line(&mut out);
        assert!(is_alive(&child));
        let status = group.end().unwrap();
        assert_eq!(code_of(status), 137);
        // Its pipe is closed when the last of the group is gone.
        assert_eq!(first_line(&mut out), "");
        assert_gone(&child);
    }

    #[test]
    fn a_leader_that_ended_keeps_its_status_and_its_orphans_are_killed() {
        let (mut group, mut out) = start("sleep 1000 & echo $!; exit 7");
        let orphan = first_line(&mut out);
        assert!(group.wait_for_end(Duration::from_secs(60)));
        assert!(is_alive(&orphan));
        assert_eq!(code_of(group.end().unwrap()), 7);
        assert_eq!(first_line(&mut out), "");
        assert_gone(&orphan);
        assert_eq!(code_of(group.end().unwrap()), 7);
    }
}

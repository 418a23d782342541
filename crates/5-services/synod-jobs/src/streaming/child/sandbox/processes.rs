//! The worker's side of a command's PID namespace. `namespace.rs` has the side of the child.
//!
//! Only the children of the process that creates a PID namespace are in it. So the spawned process starts two
//! more as children of the worker, reports their IDs, and exits. The first is the namespace's init: a `cat`
//! that reads a pipe from the worker. When it ends, the kernel kills the whole namespace. The second is the
//! command. Neither keeps a copy of the worker's memory.

use std::io::{self, PipeReader, PipeWriter, Read};
use std::process::{Child, Command};

use rustix::io::ioctl_fionread;
use rustix::process::{Pid, Signal, kill_process};

use crate::streaming::child::end::reap;

/// Dropping it kills and reaps the processes that remain.
#[derive(Debug)]
pub(crate) struct PidNamespace {
    /// Delivers the IDs of the processes, in the order of their start.
    reports: PipeReader,
    /// The init process exits when this closes, even if the worker is killed.
    _input_of_init: PipeWriter,
    processes: Vec<Pid>,
}

impl PidNamespace {
    pub(super) fn new(reports: PipeReader, input_of_init: PipeWriter) -> PidNamespace {
        PidNamespace { reports, _input_of_init: input_of_init, processes: Vec::new() }
    }

    /// Returns the spawned process, which has the pipes, and the process that runs the program. The caller
    /// must reap the latter before it drops the namespace. A failed call may be repeated.
    pub fn spawn(&mut self, command: &mut Command) -> io::Result<(Child, Pid)> {
        let spawned = command.spawn();
        let reported = self.read_reports();
        let started = spawned.and_then(|mut child| {
            if let (Ok(()), &[init, program]) = (&reported, &self.processes[..]) {
                self.processes = vec![init];
                return Ok((child, program));
            }
            child.wait()?;
            reported?;
            Err(io::Error::other("the process that sets up the sandbox was killed"))
        });
        if started.is_err() {
            self.end_processes();
        }
        started
    }

    /// The spawned process has exited by now, so this need not wait.
    fn read_reports(&mut self) -> io::Result<()> {
        while ioctl_fionread(&self.reports)? > 0 {
            let mut id = [0; size_of::<i32>()];
            self.reports.read_exact(&mut id)?;
            self.processes.extend(Pid::from_raw(i32::from_ne_bytes(id)));
        }
        Ok(())
    }

    /// The init process comes last, because its exit waits until all others have been reaped.
    fn end_processes(&mut self) {
        while let Some(process) = self.processes.pop() {
            // These calls fail only if the process has been reaped elsewhere.
            let _ = kill_process(process, Signal::KILL);
            let _ = reap(process);
        }
    }
}

impl Drop for PidNamespace {
    fn drop(&mut self) {
        self.end_processes();
    }
}

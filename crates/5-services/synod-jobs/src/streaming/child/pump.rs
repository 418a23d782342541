//! Moves bytes through the pipes of a command, on one thread that never blocks in one of them.
//!
//! Whatever the command does with its pipes (prints before it reads, reads and prints nothing, stops
//! reading, closes one, leaves one to a child of its own), the others keep moving. The thread writes
//! as long as the pipe takes bytes, so that most reads find a pipe full of output.
//!
//! A command with a large input gets an enlarged (wide) pipe, which is polled less often. Buffered input
//! looks as if it had been read. To detect a command that exits without reading its input, a wide pipe is
//! closed only when it holds no more than a default pipe would.
//!
//! The output ends when no process holds the pipe open, so it includes what the command's children print
//! after it has exited.
//!
//! Any byte on any pipe counts as progress, including counter and status lines. A command without progress
//! for the job's timeout is terminated. Time that this thread spends sorting or reading input does not
//! count. Until then the task keeps reporting progress, so that the cluster's stall timeout cannot expire
//! first.

use super::end::{ProcessGroup, code_of, timespec};
use super::holders::holders;
use super::launch::{Launch, LaunchError, PIPE_BYTES, WIDE_PIPE_BYTES, widen};
use super::poll_interval::PollInterval;
use super::sandbox::Grant;
use crate::error::JobError;
use crate::streaming::report::Reports;
use crate::streaming::wire::reader::PairReader;
use crate::task::TaskContext;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::{ChildStderr, ChildStdin, ChildStdout};
use std::time::{Duration, Instant};

#[doc(hidden)]
pub use crate::deprecated::streaming_child_pump::*;

/// How often cancellation is checked while the pipes are idle.
const TICK: Duration = Duration::from_millis(100);
/// Input after which a command gets a wide pipe.
const WIDE_AFTER_BYTES: u64 = 1 << 20;
/// The initial polling interval while waiting for a command to read the rest of its input.
const DRAIN_PAUSE: Duration = Duration::from_millis(1);
/// Bytes of stderr taken at once.
const STDERR_BYTES: usize = 64 << 10;
/// Bytes of stdout taken before the other pipes have their turn.
const STDOUT_BYTES: usize = WIDE_PIPE_BYTES;

/// The timeouts of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// The longest time without progress; `None` is unlimited.
    pub timeout: Option<Duration>,
    /// How long its children may outlive it before they are killed; `None` is unlimited.
    pub for_children: Option<Duration>,
    /// Replaces `for_children` after a nonzero exit code.
    pub after_failure: Option<Duration>,
}

/// Takes the pairs that a command prints.
pub type TakePair<'t> = dyn FnMut(&[u8], &[u8]) -> Result<(), JobError> + 't;

/// Whether bytes reached the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeedResult {
    /// All of them are in the pipe.
    All,
    /// The command does not read any more.
    Closed,
}

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    /// Its exit code; 128 and the number if a signal ended it.
    pub code: i32,
    /// Pairs that it printed.
    pub pairs: u64,
    /// Whether it ended, or closed the pipe, with more to read than an ordinary pipe holds.
    pub left_input: bool,
}

/// A running command.
pub struct Command<'a> {
    group: ProcessGroup,
    stdin: Option<ChildStdin>,
    stdout: Option<ChildStdout>,
    stderr: Option<ChildStderr>,
    reader: PairReader,
    reports: &'a mut Reports,
    task: &'a TaskContext<'a>,
    timeouts: Timeouts,
    /// Time spent waiting since the last byte moved.
    idle: Duration,
    /// When it was first seen to have ended with input left.
    ended: Option<Instant>,
    pairs: u64,
    errors: Vec<u8>,
    /// Bytes that it was given.
    fed: u64,
    /// Whether stdin was enlarged; `None` until that has been tried.
    wide: Option<bool>,
    poll_interval: PollInterval,
    /// Bytes that were in the pipe when the command closed it.
    unread: u64,
}

impl<'a> Command<'a> {
    /// Starts a command whose output `reader` takes apart.
    pub fn start(
        launch: &Launch,
        reader: PairReader,
        reports: &'a mut Reports,
        task: &'a TaskContext<'a>,
        timeouts: Timeouts,
    ) -> Result<Command<'a>, JobError> {
        Command::start_with_paths(launch, &[], reader, reports, task, timeouts)
    }

    /// Like `start`. If the task has a sandbox, the command also gets `own_paths`.
    pub(crate) fn start_with_paths(
        launch: &Launch,
        own_paths: &[(PathBuf, Grant)],
        reader: PairReader,
        reports: &'a mut Reports,
        task: &'a TaskContext<'a>,
        timeouts: Timeouts,
    ) -> Result<Command<'a>, JobError> {
        let not_started = |error: LaunchError| JobError::NotStarted {
            permanent: error.is_permanent(task.on_cluster),
            message: error.to_string(),
        };
        let is_own = |file: &std::path::Path| {
            let mut own = own_paths.iter().filter_map(|(path, _)| path.canonicalize().ok());
            task.sandbox.is_none() || own.any(|path| file.starts_with(path))
        };
        let mut command = launch.command(&is_own).map_err(not_started)?;
        let namespace = match &task.sandbox {
            Some(sandbox) => sandbox.confine(&mut command, task, own_paths)?,
            None => None,
        };
        let mut group = Launch::spawn(command, namespace).map_err(not_started)?;
        let child = group.leader();
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        Ok(Command {
            group,
            stdin,
            stdout,
            stderr,
            reader,
            reports,
            task,
            timeouts,
            idle: Duration::ZERO,
            ended: None,
            pairs: 0,
            errors: vec![0; STDERR_BYTES],
            fed: 0,
            wide: None,
            poll_interval: PollInterval::new(),
            unread: 0,
        })
    }

    /// Pairs that it has printed so far.
    pub fn pairs(&self) -> u64 {
        self.pairs
    }

    /// Gives it bytes to read, and takes what it prints meanwhile.
    pub fn feed(&mut self, bytes: &[u8], take: &mut TakePair<'_>) -> Result<FeedResult, JobError> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let Some(stdin) = &self.stdin else { return Ok(FeedResult::Closed) };
            match rustix::io::write(stdin, rest) {
                Ok(written) => {
                    rest = &rest[written..];
                    self.idle = Duration::ZERO;
                    self.fed += written as u64;
                    self.poll_interval.wrote(written);
                    if self.wide.is_none() && self.fed > WIDE_AFTER_BYTES {
                        self.wide = Some(widen(stdin));
                    }
                }
                Err(Errno::AGAIN) => {
                    self.turn(true, TICK, take)?;
                    self.close_stdin_if_orphaned();
                }
                Err(Errno::INTR) => {}
                Err(Errno::PIPE) => self.stdin = None,
                Err(error) => return Err(self.broken("write to", error)),
            }
        }
        Ok(FeedResult::All)
    }

    /// Closes stdin if the command has exited and no useful child remains. A child may keep reading,
    /// because its output counts. A child without output merely holds the pipe, and an idle one gets the
    /// same timeout as for output.
    fn close_stdin_if_orphaned(&mut self) {
        if self.idle.is_zero() || self.group.ended_with().is_none() {
            return;
        }
        // The command's idle time before it exited does not count against its children.
        let silence = self.idle.min(self.ended.get_or_insert_with(Instant::now).elapsed());
        if self.stdout.is_some() || self.stderr.is_some() {
            if self.children_timeout().is_none_or(|most| silence < most) {
                return;
            }
            self.task
                .log
                .line(b"[a child process of the command kept its input open and was terminated]");
            // Kill it first, or it would mistake the closed pipe for the end of the input and print wrong
            // results.
            let _ = self.group.end();
        }
        self.close_stdin();
    }

    /// How long the children of a command that has ended are waited for; `None` if it still runs.
    fn children_timeout(&self) -> Option<Duration> {
        match self.group.ended_with()? {
            0 => self.timeouts.for_children,
            _ => self.timeouts.after_failure,
        }
    }

    fn close_stdin(&mut self) {
        if let Some(stdin) = self.stdin.take() {
            // What nobody has read stays in the pipe as long as one end is open.
            self.unread = rustix::io::ioctl_fionread(stdin).unwrap_or(0);
        }
    }

    /// Waits until a wide pipe holds no more than a default one. Returns whether that happened.
    fn drain(&mut self, take: &mut TakePair<'_>) -> Result<FeedResult, JobError> {
        let (mut before, mut pause) = (WIDE_PIPE_BYTES as u64, DRAIN_PAUSE);
        while self.wide == Some(true) {
            let Some(stdin) = &self.stdin else {
                // It may have read all of it, and ended without looking whether there is more.
                let rest = self.unread <= PIPE_BYTES as u64;
                return Ok(if rest { FeedResult::All } else { FeedResult::Closed });
            };
            // A system that cannot report the fill level has no wide pipes either.
            let unread = rustix::io::ioctl_fionread(stdin).unwrap_or(0);
            if unread <= PIPE_BYTES as u64 {
                break;
            }
            let read = before.saturating_sub(unread);
            if read > 0 {
                self.idle = Duration::ZERO;
            }
            if read < PIPE_BYTES as u64 {
                pause = (pause * 2).min(TICK);
            }
            before = unread;
            self.turn(false, pause, take)?;
            self.close_stdin_if_orphaned();
        }
        Ok(FeedResult::All)
    }

    /// Closes stdin, reads the remaining output and terminates the process group.
    pub fn finish(mut self, take: &mut TakePair<'_>) -> Result<Outcome, JobError> {
        let left_input = self.drain(take)? == FeedResult::Closed;
        self.stdin = None;
        self.read_remaining_output(take)?;
        while !self.group.wait_for_end(TICK) {
            self.add_idle_time(TICK)?;
        }
        let status = self.group.end().map_err(|error| JobError::Task {
            message: format!("cannot get the exit status of the command: {error}"),
            permanent: false,
            bad_record: None,
        })?;
        // Killed children write nothing more, so read only what is buffered.
        self.read_output(take)?;
        self.read_errors()?;
        self.reader.end();
        self.take_pairs(take)?;
        let log = self.task.log;
        self.reports.end(&mut |line| log.line(line));
        self.pass_status_on();
        Ok(Outcome { code: code_of(status), pairs: self.pairs, left_input })
    }

    /// Reads output until all writers have closed the pipes or the timeout expires.
    fn read_remaining_output(&mut self, take: &mut TakePair<'_>) -> Result<(), JobError> {
        let mut since_end = Duration::ZERO;
        while self.stdout.is_some() || self.stderr.is_some() {
            let most = self.children_timeout();
            let left = most.map_or(TICK, |most| most.saturating_sub(since_end));
            if left.is_zero() {
                self.task.log.line(
                    b"[a child process of the command kept its output open and was terminated]",
                );
                return Ok(());
            }
            let waited = self.turn_and_measure(false, TICK.min(left), take)?;
            if most.is_some() {
                since_end += waited;
            }
        }
        Ok(())
    }

    fn turn(
        &mut self,
        wants_to_write: bool,
        most: Duration,
        take: &mut TakePair<'_>,
    ) -> Result<(), JobError> {
        self.turn_and_measure(wants_to_write, most, take).map(drop)
    }

    /// Polls the pipes with a timeout and services those that are ready. Returns the time spent waiting.
    fn turn_and_measure(
        &mut self,
        wants_to_write: bool,
        most: Duration,
        take: &mut TakePair<'_>,
    ) -> Result<Duration, JobError> {
        let before = Instant::now();
        // Also check when the pipes are never idle, as with a command that prints forever and reads
        // nothing.
        self.task.progress.step()?;
        self.sleep()?;
        let mut fds = Vec::with_capacity(3);
        let stdin_at = self.stdin.as_ref().map(|stdin| {
            // With no flags, only a hangup is reported.
            let flags = if wants_to_write { PollFlags::OUT } else { PollFlags::empty() };
            fds.push(PollFd::new(stdin, flags));
            fds.len() - 1
        });
        let stdout_at = self.stdout.as_ref().map(|stdout| {
            fds.push(PollFd::new(stdout, PollFlags::IN));
            fds.len() - 1
        });
        let stderr_at = self.stderr.as_ref().map(|stderr| {
            fds.push(PollFd::new(stderr, PollFlags::IN));
            fds.len() - 1
        });
        match poll(&mut fds, Some(&timespec(most))) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(self.broken("wait for", error)),
        }
        let waited = before.elapsed();
        let moves = |at: Option<usize>| at.is_some_and(|at| !fds[at].revents().is_empty());
        let (out, err) = (moves(stdout_at), moves(stderr_at));
        let any = fds.iter().any(|fd| !fd.revents().is_empty());
        let closed = stdin_at.is_some_and(|at| fds[at].revents().contains(PollFlags::ERR));
        drop(fds);
        if closed {
            self.close_stdin();
        }
        if out {
            self.read_output(take)?;
        }
        if err {
            self.read_errors()?;
        }
        if any {
            self.idle = Duration::ZERO;
        } else {
            self.add_idle_time(waited)?;
        }
        Ok(waited)
    }

    /// Sleeps briefly while a command works through a large input, unless it closes a pipe.
    fn sleep(&mut self) -> Result<(), JobError> {
        if self.wide != Some(true) {
            return Ok(());
        }
        let ends = PollFlags::empty();
        let stdin = self.stdin.as_ref().map(|pipe| PollFd::new(pipe, ends));
        let stdout = self.stdout.as_ref().map(|pipe| PollFd::new(pipe, ends));
        let mut fds: Vec<PollFd<'_>> = stdin.into_iter().chain(stdout).collect();
        match poll(&mut fds, Some(&timespec(self.poll_interval.next_sleep()))) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(self.broken("wait for", error)),
        }
    }

    /// Accounts for idle time. Fails on timeout or cancellation.
    fn add_idle_time(&mut self, waited: Duration) -> Result<(), JobError> {
        self.task.progress.step()?;
        self.idle += waited;
        match self.timeouts.timeout {
            Some(timeout) if self.idle >= timeout => Err(JobError::Task {
                message: self.without_progress(timeout.as_secs_f64()),
                permanent: false,
                bad_record: None,
            }),
            _ => Ok(()),
        }
    }

    fn without_progress(&self, seconds: f64) -> String {
        if self.group.ended_with().is_none() {
            return format!(
                "the command made no progress for {seconds} s and was terminated: make it print \
                 output or report its status, or raise mapreduce.task.timeout"
            );
        }
        let pipes = [self.stdout.as_ref().map(AsFd::as_fd), self.stderr.as_ref().map(AsFd::as_fd)];
        format!(
            "the command has exited, but {} kept its output open and printed nothing for {seconds} \
             s: make the command wait for that process or start it with >/dev/null 2>&1, raise \
             mapreduce.task.timeout, or set stream.joindelay.milli to limit the wait for such \
             output",
            holders(pipes.into_iter().flatten())
        )
    }

    /// Reads what is in the pipe, a pipe full at most.
    fn read_output(&mut self, take: &mut TakePair<'_>) -> Result<(), JobError> {
        let mut taken = 0;
        while taken < STDOUT_BYTES
            && let Some(stdout) = &self.stdout
        {
            let room = self.reader.room()?;
            let offered = room.len();
            match rustix::io::read(stdout.as_fd(), room) {
                Ok(0) => self.stdout = None,
                Ok(read) => {
                    self.poll_interval.read(read);
                    self.reader.filled(read);
                    self.take_pairs(take)?;
                    taken += read;
                    if read < offered {
                        break;
                    }
                }
                Err(Errno::AGAIN | Errno::INTR) => break,
                Err(error) => return Err(self.broken("read from", error)),
            }
        }
        Ok(())
    }

    fn take_pairs(&mut self, take: &mut TakePair<'_>) -> Result<(), JobError> {
        loop {
            match self.reader.next() {
                Ok(Some((key, value))) => {
                    take(key, value)?;
                    self.pairs += 1;
                }
                Ok(None) => return Ok(()),
                Err(error) => {
                    return Err(JobError::Task {
                        message: format!("the command produced invalid output: {error}"),
                        permanent: false,
                        bad_record: None,
                    });
                }
            }
        }
    }

    fn read_errors(&mut self) -> Result<(), JobError> {
        let Some(stderr) = &self.stderr else { return Ok(()) };
        match rustix::io::read(stderr.as_fd(), &mut self.errors[..]) {
            Ok(0) => self.stderr = None,
            Ok(read) => {
                let log = self.task.log;
                let mut keep = |line: &[u8]| log.line(line);
                self.reports.take(&self.errors[..read], Instant::now(), &mut keep);
                self.pass_status_on();
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => return Err(self.broken("read from", error)),
        }
        Ok(())
    }

    fn pass_status_on(&mut self) {
        if let Some(status) = self.reports.take_status() {
            self.task.progress.set_status(&status);
        }
    }

    fn broken(&self, what: &str, error: Errno) -> JobError {
        JobError::Task {
            message: format!("cannot {what} the command: {}", std::io::Error::from(error)),
            permanent: false,
            bad_record: None,
        }
    }
}

//! Runs a command as if it were this process: the signals that other processes send here are passed on to it.
//!
//! The signals are blocked and then taken one by one, so the command inherits which of them are ignored, as
//! under `nohup`. Ctrl-C is not passed on. The terminal sends it to the command too, and many programs skip
//! their cleanup at a second one.

use std::io;
use std::mem::MaybeUninit;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};
use std::ptr::null_mut;

use libc::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use rustix::process::{Pid, Signal, kill_process};

/// Returns when the command has ended. The signals stay blocked. This process must have only one thread.
pub fn run(command: &mut Command) -> io::Result<ExitStatus> {
    let blocked = BlockedSignals::except_in(command)?;
    let mut child = command.spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        let (number, is_from_process) = blocked.next()?;
        let is_from_terminal = !is_from_process && [SIGINT, SIGQUIT].contains(&number);
        if number != SIGCHLD
            && !is_from_terminal
            && let Some(signal) = Signal::from_named_raw(number)
            && let Err(error) = kill_process(Pid::from_child(&child), signal)
        {
            eprintln!("synod: cannot pass signal {number} on to the command: {error}");
        }
    }
}

struct BlockedSignals(libc::sigset_t);

#[expect(unsafe_code, reason = "no safe interface tells who has sent a signal")]
impl BlockedSignals {
    /// Blocks them in this thread, and has `command` start with the previous mask.
    fn except_in(command: &mut Command) -> io::Result<Self> {
        let (mut set, mut previous) = (MaybeUninit::zeroed(), MaybeUninit::zeroed());
        // SAFETY: a zeroed set is valid, and the calls write only to the sets. `sigprocmask` may be called
        // between fork and exec.
        unsafe {
            libc::sigemptyset(set.as_mut_ptr());
            for number in [SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2] {
                check(libc::sigaddset(set.as_mut_ptr(), number))?;
            }
            // If it were ignored, the command's exit status would be lost.
            libc::signal(SIGCHLD, libc::SIG_DFL);
            check(libc::sigprocmask(libc::SIG_BLOCK, set.as_ptr(), previous.as_mut_ptr()))?;
            let previous = previous.assume_init();
            command.pre_exec(move || {
                check(libc::sigprocmask(libc::SIG_SETMASK, &raw const previous, null_mut()))
                    .map(drop)
            });
            Ok(BlockedSignals(set.assume_init()))
        }
    }

    /// Waits for a signal. Returns its number, and whether a process has sent it.
    fn next(&self) -> io::Result<(i32, bool)> {
        let mut details = MaybeUninit::<libc::siginfo_t>::zeroed();
        loop {
            // SAFETY: the set is initialized, and the call writes only to `details`.
            match check(unsafe { libc::sigwaitinfo(&raw const self.0, details.as_mut_ptr()) }) {
                // SAFETY: the call has filled it. Only the kernel's own signals have a positive code.
                Ok(number) => return Ok((number, unsafe { details.assume_init() }.si_code <= 0)),
                // This process was stopped and continued.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

fn check(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

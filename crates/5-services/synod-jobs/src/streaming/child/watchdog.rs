//! A watchdog that kills running commands if this process dies, even by SIGKILL.
//!
//! A shell in its own process group reads group IDs from a pipe that only this process can write to: `+123`
//! after a group starts, and `-123` before its leader is reaped, while the ID cannot yet be reused. When
//! this process exits, the pipe closes and the shell kills the remaining groups. A process that starts its
//! own session escapes, as does a command started at the moment of the kill. Without `/bin/sh` there is no
//! watchdog.

use rustix::process::Pid;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::Mutex;
use synod_base::lock;

/// Tracks the group IDs and kills them all at end of input, ignoring groups that have exited.
const SCRIPT: &str = "groups=' '
while read -r word; do
    group=${word#?}
    case $word in
    +*) groups=\"$groups$group \" ;;
    -*) groups=\"${groups%% $group *} ${groups#* $group }\" ;;
    esac
done
for group in $groups; do kill -KILL \"-$group\"; done";

/// The pipe to the watchdog of this process, once it has been started.
static WATCHDOG: Mutex<Option<Watchdog>> = Mutex::new(None);

enum Watchdog {
    Running(ChildStdin),
    /// It could not be started, or has ended.
    Gone,
}

/// Starts the watchdog, if nobody has yet. To be called before a command is started, so that little time
/// passes before its group can be watched.
pub fn prepare() {
    lock(&WATCHDOG).get_or_insert_with(start);
}

/// From now on the group ends when this process does.
pub fn watch(group: Pid) {
    send('+', group);
}

/// Unregisters a group. Must be called before its leader is reaped.
pub fn forget(group: Pid) {
    send('-', group);
}

fn send(sign: char, group: Pid) {
    let mut watchdog = lock(&WATCHDOG);
    let watchdog = watchdog.get_or_insert_with(start);
    if let Watchdog::Running(pipe) = watchdog {
        let line = format!("{sign}{}\n", group.as_raw_nonzero());
        // A pipe write of this size is atomic.
        if pipe.write_all(line.as_bytes()).is_err() {
            *watchdog = Watchdog::Gone;
        }
    }
}

/// Starts the shell. It is not waited for: it ends after this process.
fn start() -> Watchdog {
    let shell = Command::new("/bin/sh")
        .args(["-c", SCRIPT])
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // Terminal signals for this process must not reach the watchdog.
        .process_group(0)
        .spawn();
    match shell.ok().and_then(|mut shell| shell.stdin.take()) {
        Some(pipe) => Watchdog::Running(pipe),
        None => Watchdog::Gone,
    }
}

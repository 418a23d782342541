//! Starts a command: finds the program, sets up its group, folder, environment and pipes.

use super::end::ProcessGroup;
use super::sandbox::PidNamespace;
use super::watchdog;
use crate::error::is_resource_exhausted;
use rustix::event::poll;
use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::Pid;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The capacity of an enlarged pipe.
pub const WIDE_PIPE_BYTES: usize = 1 << 20;
/// The default capacity of a pipe.
pub const PIPE_BYTES: usize = 64 << 10;
/// Spawning is retried: another thread's child may briefly hold a newly copied file open for writing, and
/// exhausted resources may be freed when another child exits.
const BUSY_RETRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// What is started, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// The program and its arguments.
    pub arguments: Vec<String>,
    /// The working folder, absolute.
    pub folder: PathBuf,
    /// All of its environment.
    pub environment: BTreeMap<OsString, OsString>,
}

impl Launch {
    /// Starts it. The pipes on our side do not block.
    pub fn start(&self) -> Result<ProcessGroup, LaunchError> {
        Launch::spawn(self.command(&|_| true)?, None)
    }

    /// `is_own` tells by its resolved path whether the program may be made executable.
    pub(super) fn command(&self, is_own: &dyn Fn(&Path) -> bool) -> Result<Command, LaunchError> {
        let name = self.arguments.first().map(String::as_str).unwrap_or_default();
        let mut command = Command::new(self.program(name, is_own)?);
        command
            .args(&self.arguments[1..])
            .current_dir(&self.folder)
            .env_clear()
            .envs(&self.environment)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0);
        Ok(command)
    }

    pub(super) fn spawn(
        mut command: Command,
        mut namespace: Option<PidNamespace>,
    ) -> Result<ProcessGroup, LaunchError> {
        let program = PathBuf::from(command.get_program());
        watchdog::prepare();
        let mut tries = 0;
        let (child, pid) = loop {
            let spawned = match &mut namespace {
                Some(namespace) => namespace.spawn(&mut command),
                None => command.spawn().map(|child| {
                    let pid = Pid::from_child(&child);
                    (child, pid)
                }),
            };
            match spawned {
                Ok(started) => break started,
                Err(error) if is_transient(&error) && tries < BUSY_RETRIES => {
                    tries += 1;
                    let _ = poll(&mut [], Some(&super::end::timespec(BUSY_PAUSE)));
                }
                Err(source) => return Err(LaunchError::NotStarted { program, source }),
            }
        };
        // From here on, dropping the group terminates the child.
        let mut group = ProcessGroup::led_by(pid, child, namespace);
        let child = group.leader();
        let pipes = [
            child.stdin.as_ref().map(AsFd::as_fd),
            child.stdout.as_ref().map(AsFd::as_fd),
            child.stderr.as_ref().map(AsFd::as_fd),
        ];
        for (at, pipe) in pipes.into_iter().flatten().enumerate() {
            let set_up = rustix::fs::fcntl_getfl(pipe)
                .and_then(|flags| rustix::fs::fcntl_setfl(pipe, flags | OFlags::NONBLOCK));
            set_up.map_err(|error| LaunchError::NotStarted {
                program: program.clone(),
                source: error.into(),
            })?;
            // stderr carries little data, and `pump.rs` decides when to enlarge stdin.
            if at == 1 {
                widen(pipe);
            }
        }
        Ok(group)
    }

    /// The program's file: as it is if it is absolute, else below the working folder, else on PATH. A
    /// file in the working folder is made executable; the folder is the attempt's own.
    fn program(&self, name: &str, is_own: &dyn Fn(&Path) -> bool) -> Result<PathBuf, LaunchError> {
        let path = Path::new(name);
        if path.is_absolute() {
            return Ok(path.to_owned());
        }
        let here = self.folder.join(path);
        if here.is_file() {
            if let Some(file) = here.canonicalize().ok().filter(|file| is_own(file)) {
                make_executable(&file);
            }
            return Ok(here);
        }
        let on_path = self.environment.get(OsStr::new("PATH"));
        let found = on_path
            .into_iter()
            .flat_map(std::env::split_paths)
            .map(|folder| folder.join(path))
            .find(|file| file.is_file());
        found.ok_or_else(|| LaunchError::NotFound { name: name.to_owned() })
    }
}

/// Enlarges a pipe if the OS allows it. This is only an optimization.
pub fn widen(pipe: impl AsFd) -> bool {
    #[cfg(target_os = "linux")]
    return rustix::pipe::fcntl_setpipe_size(pipe, WIDE_PIPE_BYTES).is_ok();
    #[cfg(not(target_os = "linux"))]
    {
        let _ = pipe;
        false
    }
}

/// Best effort: a file that is already executable or has another owner is left unchanged.
fn make_executable(file: &Path) {
    if let Ok(metadata) = file.metadata() {
        let mode = metadata.permissions().mode();
        if mode & 0o111 != 0o111 {
            let _ = std::fs::set_permissions(file, PermissionsExt::from_mode(mode | 0o111));
        }
    }
}

/// Why a command did not start.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// There is no such program.
    #[error(
        "program `{name}` was not found in the task's working directory or on PATH: ship it with \
         -files {name}, or specify its full path"
    )]
    NotFound {
        /// As it was named.
        name: String,
    },
    /// The system does not start it.
    #[error("{} cannot be started: {source}{}", .program.display(), advice(.source))]
    NotStarted { program: PathBuf, source: io::Error },
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::ArgumentListTooLong => {
            "; the properties in its environment are too long: set stream.jobconf.truncate.limit"
        }
        io::ErrorKind::NotFound => {
            "; check that the interpreter in the script's #! line is installed"
        }
        io::ErrorKind::PermissionDenied => {
            "; check that it is executable and that its file system allows execution"
        }
        _ if is_exec_format_error(error) => "; a script needs a first line like #!/bin/sh",
        _ => "",
    }
}

impl LaunchError {
    /// Whether every retry would fail too. A program that is missing or forbidden here may work on another
    /// machine, and resource or disk errors may be transient.
    pub fn is_permanent(&self, on_cluster: bool) -> bool {
        use io::ErrorKind::{ArgumentListTooLong, InvalidInput, NotFound, PermissionDenied};
        let source = match self {
            LaunchError::NotFound { .. } => return !on_cluster,
            LaunchError::NotStarted { source, .. } => source,
        };
        match source.kind() {
            ArgumentListTooLong | InvalidInput => true,
            NotFound | PermissionDenied => !on_cluster,
            _ => is_exec_format_error(source),
        }
    }
}

/// Whether the file is not in an executable format.
fn is_exec_format_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::NOEXEC.raw_os_error())
}

/// Whether the error may be transient.
fn is_transient(error: &io::Error) -> bool {
    let kinds = [io::ErrorKind::ExecutableFileBusy, io::ErrorKind::WouldBlock];
    kinds.contains(&error.kind()) || is_resource_exhausted(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_no_machine_can_start_ends_a_job_at_once() {
        let is_permanent = |error: io::Error| {
            let error = LaunchError::NotStarted { program: "p".into(), source: error };
            [false, true].map(|on_cluster| error.is_permanent(on_cluster))
        };
        for errno in [Errno::NOEXEC, Errno::TOOBIG] {
            assert_eq!(is_permanent(errno.into()), [true, true], "{errno}");
        }
        let nul = Command::new("a\0b").spawn().unwrap_err();
        assert_eq!(is_permanent(nul), [true, true]);
        for errno in [Errno::NOENT, Errno::ACCESS, Errno::PERM] {
            assert_eq!(is_permanent(errno.into()), [true, false], "{errno}");
        }
        let passing = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::AGAIN, Errno::TXTBSY];
        for errno in passing {
            assert!(is_transient(&errno.into()), "{errno} is waited for");
            assert_eq!(is_permanent(errno.into()), [false, false], "{errno}");
        }
        for errno in [Errno::IO, Errno::STALE, Errno::NOTDIR] {
            assert_eq!(is_permanent(errno.into()), [false, false], "{errno}");
        }
        let none = LaunchError::NotFound { name: "p".to_owned() };
        assert_eq!([false, true].map(|on_cluster| none.is_permanent(on_cluster)), [true, false]);
    }
}

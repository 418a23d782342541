//! Confines the commands of jobs on a node or a dedicated worker. `plan.rs` decides which files they get, and
//! `linux.rs` enforces it. `promise.rs` says what that guarantees on this machine.

#![cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux applies a plan"))]

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod namespace;
mod plan;
mod processes;
mod program_files;
mod promise;
mod root;
#[cfg(target_os = "linux")]
mod system_calls;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::error::JobError;
use crate::input::{Confinement, SandboxOptions, scheme_of};
use crate::task::TaskContext;
#[cfg(target_os = "linux")]
use linux::{confine, support};
pub(crate) use processes::PidNamespace;
pub use promise::Promise;

/// The limits of one attempt's commands.
#[derive(Clone, Copy)]
pub(crate) struct Sandbox<'a> {
    pub confinement: &'a Confinement,
    pub options: SandboxOptions,
    /// The worker's directory for this job. It is protected, but has the task's own files.
    pub job_folder: &'a Path,
}

/// What a command may do at and below a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Grant {
    List,
    /// Includes execution.
    Read,
    /// Without symbolic links, or moves between directories, which could bring some. A link that appears
    /// after the worker has checked an input or output would make the worker open a protected file.
    Write,
    All,
}

/// What a command's mount namespace has at a path.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Mount {
    /// An empty, read-only directory, except for the mounts below it.
    Hidden,
    /// An empty, writable directory in memory.
    Memory,
    /// This path of the machine, which cannot be changed.
    ReadOnly(PathBuf),
    /// This path of the machine.
    Writable(PathBuf),
    /// A plain directory inside a hidden one.
    Directory,
    /// A symbolic link with this target.
    Link(PathBuf),
}

impl Mount {
    /// Whether it shows something else at `path` than the machine has there.
    fn replaces(&self, path: &Path) -> bool {
        match self {
            Mount::Hidden | Mount::Memory => true,
            Mount::Writable(source) => {
                path.canonicalize().is_ok_and(|resolved| resolved != *source)
            }
            _ => false,
        }
    }
}

/// The paths are resolved.
struct Plan {
    grants: Vec<(PathBuf, Grant)>,
    /// These directories exist only once the command is in its namespace.
    grants_on_new_mounts: Vec<(PathBuf, Grant)>,
    /// `None` if the machine allows no namespaces.
    mounts: Option<BTreeMap<PathBuf, Mount>>,
    /// Whether a Unix socket can be used only where the command may write.
    limits_sockets: bool,
    limits_abstract_sockets: bool,
}

/// What a machine offers beyond the oldest usable Landlock.
#[derive(Clone, Copy, Debug)]
struct Support {
    has_namespaces: bool,
    /// Landlock can keep signals and abstract sockets within the command, since Linux 6.12.
    has_scopes: bool,
    /// Landlock can guard the paths of Unix sockets, since Linux 7.1.
    can_limit_sockets: bool,
}

impl Sandbox<'_> {
    /// Makes the command start confined, with access to `task_paths`. A command that gets a PID namespace
    /// must be spawned through the result.
    pub fn confine(
        &self,
        command: &mut Command,
        task: &TaskContext<'_>,
        task_paths: &[(PathBuf, Grant)],
    ) -> Result<Option<PidNamespace>, JobError> {
        let refusal = |message: String| JobError::NotStarted { message, permanent: false };
        let is_set = |name: &&str| env::var_os(name).is_some_and(|value| !value.is_empty());
        if self.protects_s3() && !S3_SECRETS.iter().any(is_set) {
            return Err(refusal(SHARED_ROLE.into()));
        }
        let scratch = task.scratch()?;
        let confined = support(!self.is_open()).and_then(|support| {
            if !self.is_open() && !support.has_namespaces {
                let Promise { text, .. } = promise::describe(self.confinement, support);
                task.log.line(format!("[On this worker, commands {text}]").as_bytes());
            }
            confine(command, &plan::plan(self, scratch, task_paths, support)?)
        });
        confined.or_else(|error| match error.kind() {
            io::ErrorKind::Unsupported if self.is_open() && !self.protects_s3() => {
                task.log.line(UNCONFINED.as_bytes());
                Ok(None)
            }
            io::ErrorKind::Unsupported => Err(refusal(UNSUPPORTED.into())),
            _ => Err(refusal(format!("the command cannot be confined: {error}"))),
        })
    }

    /// Creates a home directory in `scratch`, unless the command may use that of the worker's account.
    pub fn private_home(&self, scratch: &Path) -> io::Result<Option<PathBuf>> {
        let shared = env::var_os("HOME").map(PathBuf::from);
        let is_listed = |home: &PathBuf| self.confinement.check(home).is_ok();
        if self.confinement.directories.is_none() || shared.as_ref().is_some_and(is_listed) {
            return Ok(None);
        }
        let home = scratch.canonicalize()?.join("home");
        // An earlier command of this attempt may have put links there, which the worker must not follow.
        if !home.exists() {
            fs::create_dir_all(home.join(".local"))?;
            for (name, target) in program_files::installed_in_home() {
                symlink(target, home.join(".local").join(name))?;
            }
        }
        Ok(Some(home))
    }

    /// Whether a variable can hold the worker's settings, or its credentials for the cluster or for backups.
    pub fn hides(&self, variable: &OsStr) -> bool {
        let name = variable.to_string_lossy();
        let is_own = ["SYNOD_", "ETCD", "CONSUL_"].iter().any(|prefix| name.starts_with(prefix));
        (is_own && !name.ends_with("_ENDPOINTS"))
            || (name.starts_with("AWS_") && self.protects_s3())
    }

    fn is_open(&self) -> bool {
        is_open(self.confinement, self.options)
    }

    fn protects_s3(&self) -> bool {
        self.confinement.protected.iter().any(|own| !matches!(scheme_of(own), None | Some("file")))
    }
}

/// Whether the worker has no keys, and every client of its cluster is an administrator.
fn is_open(confinement: &Confinement, options: SandboxOptions) -> bool {
    !options.is_required && !options.has_users && confinement.directories.is_none()
}

#[cfg(not(target_os = "linux"))]
fn support(_: bool) -> io::Result<Support> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
fn confine(_: &mut Command, _: &Plan) -> io::Result<Option<PidNamespace>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Without one of these, the worker gets its credentials from an address that commands can ask too.
const S3_SECRETS: [&str; 3] = [
    "AWS_SECRET_ACCESS_KEY",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];
const SHARED_ROLE: &str = "a command could use this machine's role to reach the node's backups in \
                           S3; run it on a dedicated worker, or start the node with --job-sandbox \
                           false";
const UNSUPPORTED: &str = "this worker cannot confine commands without Landlock (Linux 6.2 or \
                           later); to let commands use all its files, start it with --job-sandbox \
                           false";
const UNCONFINED: &str = "[the command is not confined, which needs Linux 6.2 or later]";

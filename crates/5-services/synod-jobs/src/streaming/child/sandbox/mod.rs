//! Confines the commands of jobs on a node or a dedicated worker. `plan.rs` decides which files they get, and
//! `linux.rs` enforces it.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod namespace;
mod plan;
mod program_files;
#[cfg(target_os = "linux")]
mod seccomp;
#[cfg(target_os = "linux")]
mod system_calls;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::error::JobError;
use crate::input::{Confinement, SandboxOptions, scheme_of};
#[cfg(target_os = "linux")]
use linux::{confine, has_namespaces};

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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mount {
    /// An empty directory, except for the mounts below it.
    Hidden,
    ReadOnly,
    Writable,
}

/// The paths are resolved.
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux applies it"))]
struct Plan {
    grants: Vec<(PathBuf, Grant)>,
    /// Sorted by path. `None` if the machine allows no mount namespaces.
    mounts: Option<Vec<(PathBuf, Mount)>>,
    needs_filter: bool,
}

impl Sandbox<'_> {
    /// Makes the command start confined. `own` are the task's paths. Returns a note for the task's log.
    pub fn confine(
        &self,
        command: &mut Command,
        own: &[(PathBuf, Grant)],
    ) -> Result<Option<&'static str>, JobError> {
        let refusal = |message: String| JobError::NotStarted { message, permanent: false };
        let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        if self.protects_s3() && !S3_SECRETS.iter().any(is_set) {
            return Err(refusal(SHARED_ROLE.into()));
        }
        let confined = has_namespaces().and_then(|has_namespaces| {
            let plan = plan::plan(self, own, has_namespaces);
            confine(command, &plan).map(|()| plan.needs_filter.then_some(FILTERED))
        });
        confined.or_else(|error| match error.kind() {
            io::ErrorKind::Unsupported if self.is_open() && !self.protects_s3() => {
                Ok(Some(UNCONFINED))
            }
            io::ErrorKind::Unsupported => Err(refusal(UNSUPPORTED.into())),
            _ => Err(refusal(format!("the command cannot be confined: {error}"))),
        })
    }

    /// Whether a variable can hold the worker's settings, or its credentials for the cluster or for backups.
    pub fn hides(&self, variable: &OsStr) -> bool {
        let name = variable.to_string_lossy();
        let is_own = ["SYNOD_", "ETCD", "CONSUL_"].iter().any(|prefix| name.starts_with(prefix));
        (is_own && !name.ends_with("_ENDPOINTS"))
            || (name.starts_with("AWS_") && self.protects_s3())
    }

    /// Whether the worker has no keys, and every client of its cluster is an administrator.
    fn is_open(&self) -> bool {
        let SandboxOptions { is_required, has_users, .. } = self.options;
        !is_required && !has_users && self.confinement.directories.is_none()
    }

    fn protects_s3(&self) -> bool {
        self.confinement.protected.iter().any(|own| !matches!(scheme_of(own), None | Some("file")))
    }
}

#[cfg(not(target_os = "linux"))]
fn has_namespaces() -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
fn confine(_: &mut Command, _: &Plan) -> io::Result<()> {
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
const FILTERED: &str = "[this worker allows no user namespaces, so the command cannot change modes \
                        or owners, or open Unix sockets]";

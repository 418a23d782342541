//! Decides which files and variables a command gets on a node or a dedicated worker. `linux.rs` enforces it.
//!
//! Landlock only grants, and a grant covers a whole tree. So a directory that contains something protected is
//! replaced by its other entries, and a command cannot add or remove entries directly in it.

#[cfg(target_os = "linux")]
mod linux;
mod program_files;

use std::ffi::OsStr;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::error::JobError;
use crate::input::{Confinement, SandboxOptions};
#[cfg(target_os = "linux")]
use linux::run_confined;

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

impl Sandbox<'_> {
    /// Calls `start` so that the processes that it starts are confined. `own` are the task's paths.
    pub fn run<T: Send>(
        &self,
        own: &[(PathBuf, Grant)],
        start: impl Fn() -> T + Sync,
    ) -> Result<T, JobError> {
        let SandboxOptions { is_required, has_users, .. } = self.options;
        if !is_required && !has_users && self.confinement.directories.is_none() {
            // Its clients can change all data anyway, and Landlock would forbid new files beside the data.
            return Ok(start());
        }
        run_confined(&self.grants(own), &start).map_err(|error| not_started(&error))
    }

    /// Whether a variable can hold the worker's settings or its credentials for the cluster.
    pub fn hides(variable: &OsStr) -> bool {
        let name = variable.to_string_lossy();
        ["SYNOD_", "ETCD", "CONSUL_"].iter().any(|prefix| name.starts_with(prefix))
            && !name.ends_with("_ENDPOINTS")
    }

    /// The paths are resolved. Those that cannot be resolved or listed get no grant.
    fn grants(&self, own: &[(PathBuf, Grant)]) -> Vec<(PathBuf, Grant)> {
        let mut roots = Vec::new();
        if let Some(listed) = &self.confinement.directories {
            roots.extend(program_files::readable().into_iter().map(|path| (path, Grant::Read)));
            roots.extend(DEVICES.map(|name| (Path::new("/dev").join(name), Grant::Write)));
            roots.extend(listed.iter().map(|path| (path.clone(), Grant::Write)));
        } else {
            roots.push((PathBuf::from("/"), Grant::Write));
        }
        let mut grants =
            Vec::from(MACHINE_FACTS.map(|name| (Path::new("/proc").join(name), Grant::Read)));
        let job_folder = self.job_folder.canonicalize();
        for (path, grant) in own {
            let Ok(path) = path.canonicalize() else { continue };
            if job_folder.as_ref().is_ok_and(|folder| path.starts_with(folder)) {
                grants.push((path, *grant));
            } else if *grant == Grant::Write && self.confinement.check(&path).is_ok() {
                // Only the directory for side files lies elsewhere, in the job's output.
                roots.push((path, *grant));
            }
        }
        let protected = self.confinement.protected_paths();
        for (root, grant) in roots {
            if let Ok(root) = root.canonicalize()
                && !root.ancestors().any(|path| self.confinement.protects(&protected, path))
            {
                self.grant_around(&protected, root, grant, &mut grants);
            }
        }
        grants
    }

    fn grant_around(
        &self,
        protected: &[PathBuf],
        path: PathBuf,
        grant: Grant,
        grants: &mut Vec<(PathBuf, Grant)>,
    ) {
        let contains_protected = protected.iter().any(|own| own.starts_with(&path))
            || (self.options.is_data_directory)(&path)
            // The disks in it hold every file.
            || path == Path::new("/dev");
        if !contains_protected {
            grants.push((path, grant));
            return;
        }
        for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| !kind.is_symlink() && !kind.is_block_device())
                && !self.confinement.protects(protected, &entry.path())
            {
                self.grant_around(protected, entry.path(), grant, grants);
            }
        }
        grants.push((path, Grant::List));
    }
}

fn not_started(error: &io::Error) -> JobError {
    let message = match error.kind() {
        io::ErrorKind::Unsupported => UNSUPPORTED.to_owned(),
        _ => format!("the command was not started, because it cannot be confined: {error}"),
    };
    JobError::NotStarted { message, permanent: false }
}

#[cfg(not(target_os = "linux"))]
fn run_confined<T>(_: &[(PathBuf, Grant)], _: &impl Fn() -> T) -> io::Result<T> {
    Err(io::ErrorKind::Unsupported.into())
}

const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "shm"];
/// The entries of `/proc` that runtimes read, and that describe no process.
const MACHINE_FACTS: [&str; 7] =
    ["cpuinfo", "filesystems", "loadavg", "meminfo", "stat", "uptime", "sys/vm"];
const UNSUPPORTED: &str = "this worker cannot confine \
                           commands without Landlock (Linux 6.2 or later); to let commands use all \
                           its files, start it with --job-sandbox false";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_can_inherit_s3_credentials_but_not_those_for_the_cluster() {
        let names = ["AWS_SECRET_ACCESS_KEY", "SYNOD_ENDPOINTS", "SYNOD_USER"];
        assert_eq!(names.map(|name| Sandbox::hides(OsStr::new(name))), [false, false, true]);
    }

    #[test]
    fn without_landlock_the_error_names_the_setting() {
        let error = not_started(&io::ErrorKind::Unsupported.into());
        assert!(error.to_string().contains("--job-sandbox false"), "{error}");
    }
}

//! Decides which files a command gets.
//!
//! Landlock only grants, and a grant covers a whole tree. So a directory that contains something protected is
//! replaced by its other entries, and a command cannot add or remove entries directly in it. An open worker
//! avoids that where it can hide the protected directories behind empty mounts instead.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use super::{Grant, Mount, Plan, Sandbox, program_files};

struct Planner<'a> {
    sandbox: &'a Sandbox<'a>,
    protected: Vec<PathBuf>,
    can_hide: bool,
    grants: Vec<(PathBuf, Grant)>,
    mounts: BTreeMap<PathBuf, Mount>,
}

/// `own` are the task's paths. Paths that cannot be resolved or listed get no grant.
pub(super) fn plan(sandbox: &Sandbox, own: &[(PathBuf, Grant)], has_namespaces: bool) -> Plan {
    let (confinement, is_open) = (sandbox.confinement, sandbox.is_open());
    let facts = if is_open { &[""][..] } else { &MACHINE_FACTS };
    let mut planner = Planner {
        sandbox,
        protected: confinement.protected_paths(),
        can_hide: is_open && has_namespaces,
        grants: facts.iter().map(|name| (Path::new("/proc").join(name), Grant::Read)).collect(),
        mounts: BTreeMap::new(),
    };
    if let Some(listed) = &confinement.directories {
        planner.mounts.insert(SOCKETS.into(), Mount::Hidden);
        for path in program_files::readable() {
            planner.add_root(&path, Grant::Read);
        }
        for path in DEVICES.map(|name| Path::new("/dev").join(name)).iter().chain(listed) {
            planner.add_root(path, Grant::Write);
        }
    } else {
        planner.add_root(Path::new("/"), Grant::Write);
    }
    let job_folder = sandbox.job_folder.canonicalize();
    for (path, grant) in own {
        let Ok(path) = path.canonicalize() else { continue };
        if job_folder.as_ref().is_ok_and(|folder| path.starts_with(folder)) {
            // The working and the temporary directory share a mount, because renames cannot cross one.
            let mounted = path.parent().filter(|_| *grant == Grant::All).unwrap_or(&path);
            planner.mounts.insert(mounted.to_owned(), Mount::Writable);
            planner.grants.push((path, *grant));
        } else if *grant == Grant::Write && confinement.check(&path).is_ok() {
            // Only the directory for side files lies elsewhere, in the job's output.
            planner.add_root(&path, *grant);
        }
    }
    Plan {
        grants: planner.grants,
        mounts: has_namespaces.then(|| Vec::from_iter(planner.mounts)),
        needs_filter: !is_open && !has_namespaces,
    }
}

impl Planner<'_> {
    fn protects(&self, path: &Path) -> bool {
        self.sandbox.confinement.protects(&self.protected, path)
    }

    fn add_root(&mut self, root: &Path, grant: Grant) {
        if let Ok(root) = root.canonicalize()
            && !root.ancestors().any(|path| self.protects(path))
        {
            if self.contains_protected(&root) {
                self.add_around(root, grant);
            } else {
                self.add(root, grant);
            }
        }
    }

    fn contains_protected(&self, path: &Path) -> bool {
        self.protected.iter().any(|own| own.starts_with(path))
            || (self.sandbox.options.is_data_directory)(path)
            // The disks in it hold every file.
            || path == Path::new("/dev")
    }

    fn add(&mut self, path: PathBuf, grant: Grant) {
        // Devices and sockets work on read-only mounts.
        if grant == Grant::Write && (path.is_dir() || path.is_file()) {
            self.mounts.insert(path.clone(), Mount::Writable);
        } else if grant == Grant::Read && path.starts_with(SOCKETS) {
            self.mounts.insert(path.clone(), Mount::ReadOnly);
        }
        self.grants.push((path, grant));
    }

    /// Grants what is not protected in a directory. Returns whether mounts hide the rest.
    fn add_around(&mut self, path: PathBuf, grant: Grant) -> bool {
        let Ok(entries) = fs::read_dir(&path) else { return false };
        // A mount cannot hide a path that appears later, or a file that is replaced.
        let is_missing = |own: &PathBuf| own.ancestors().find(|own| own.exists()) == Some(&path);
        let mut is_hidden = self.can_hide && !self.protected.iter().any(is_missing);
        let is_data_directory = (self.sandbox.options.is_data_directory)(&path);
        let mut others = Vec::new();
        for entry in entries.flatten() {
            let Ok(kind) = entry.file_type() else { continue };
            let entry = entry.path();
            if kind.is_symlink() {
                continue;
            }
            if kind.is_block_device() || self.protects(&entry) {
                if self.can_hide
                    && kind.is_dir()
                    && !is_data_directory
                    && entry != Path::new("/proc")
                {
                    self.mounts.insert(entry, Mount::Hidden);
                } else {
                    is_hidden = false;
                }
            } else if self.contains_protected(&entry) {
                is_hidden &= self.add_around(entry, grant);
            } else {
                others.push(entry);
            }
        }
        if is_hidden && !is_data_directory {
            // As a mount point, it cannot be renamed either.
            self.add(path, grant);
            return true;
        }
        others.into_iter().for_each(|entry| self.add(entry, grant));
        let hides_all = self.can_hide && is_data_directory && path.parent().is_some();
        if hides_all {
            self.mounts.insert(path.clone(), Mount::Hidden);
        }
        self.grants.push((path, Grant::List));
        hides_all
    }
}

/// It has the sockets of Docker and systemd, which would start unconfined programs.
const SOCKETS: &str = "/run";
const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "shm"];
/// The entries of `/proc` that runtimes read, and that describe no process.
const MACHINE_FACTS: [&str; 7] =
    ["cpuinfo", "filesystems", "loadavg", "meminfo", "stat", "uptime", "sys/vm"];

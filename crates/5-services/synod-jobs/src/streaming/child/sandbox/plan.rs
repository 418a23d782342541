//! Decides which files a command gets.
//!
//! Landlock only grants, and a grant covers a whole tree. So a directory that contains something protected is
//! replaced by its other entries, and a command cannot add or remove entries directly in it. An open worker
//! avoids that where it can hide the protected directories behind empty mounts instead.
//!
//! A strict worker with namespaces gives the command a new root that has only the granted paths (`root.rs`).

use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::root::{self, Replacement};
use super::{Grant, Mount, Plan, Sandbox, Support, program_files};
use crate::input::Confinement;

struct Planner<'a> {
    sandbox: &'a Sandbox<'a>,
    protected: Vec<PathBuf>,
    can_hide: bool,
    has_own_root: bool,
    grants: Vec<(PathBuf, Grant)>,
    mounts: BTreeMap<PathBuf, Mount>,
}

/// Paths that cannot be resolved or listed get no grant. The command's private directories are created in
/// `scratch`.
pub(super) fn plan(
    sandbox: &Sandbox,
    scratch: &Path,
    task_paths: &[(PathBuf, Grant)],
    support: Support,
) -> io::Result<Plan> {
    let (confinement, is_open) = (sandbox.confinement, sandbox.is_open());
    let mut planner = Planner {
        sandbox,
        protected: confinement.protected_paths(),
        can_hide: support.has_namespaces && is_open,
        has_own_root: support.has_namespaces && !is_open,
        grants: Vec::new(),
        mounts: BTreeMap::new(),
    };
    if let Some(listed) = &confinement.directories {
        for path in program_files::readable() {
            planner.add_root(&path, Grant::Read);
        }
        let mut writable = Vec::from(DEVICES.map(|name| Path::new("/dev").join(name)));
        if !planner.has_own_root {
            writable.extend(shareable_temporary_directories(confinement));
        }
        for path in writable.iter().chain(listed) {
            planner.add_root(path, Grant::Write);
        }
    } else {
        // An administrator gains nothing by making the worker follow a link.
        planner.add_root(Path::new("/"), if is_open { Grant::All } else { Grant::Write });
    }
    for (path, grant) in task_paths {
        planner.add_task_path(path, *grant);
    }
    let grants_on_new_mounts = if planner.has_own_root {
        planner.replace_root(scratch)?
    } else {
        // Landlock keeps the memory, environment and open files of other processes from the command.
        planner.grants.push(("/proc".into(), Grant::Read));
        Vec::new()
    };
    let is_listed = confinement.directories.is_some();
    Ok(Plan {
        grants: planner.grants,
        grants_on_new_mounts,
        mounts: support.has_namespaces.then_some(planner.mounts),
        limits_sockets: is_listed && support.can_limit_sockets,
        limits_abstract_sockets: is_listed,
    })
}

/// The temporary directories in which a command without its own root can create files. A grant on the others
/// would cover something protected.
pub(super) fn shareable_temporary_directories(confinement: &Confinement) -> Vec<PathBuf> {
    let protected = confinement.protected_paths();
    let is_shareable = |directory: &PathBuf| {
        let resolved = directory.canonicalize();
        resolved.is_ok_and(|resolved| !protected.iter().any(|path| path.starts_with(&resolved)))
    };
    TEMPORARY.iter().map(|(path, _)| PathBuf::from(path)).filter(is_shareable).collect()
}

impl Planner<'_> {
    fn protects(&self, path: &Path) -> bool {
        self.sandbox.confinement.protects(&self.protected, path)
    }

    fn add_root(&mut self, path: &Path, grant: Grant) {
        if let Ok(root) = path.canonicalize()
            && !root.ancestors().any(|path| self.protects(path))
        {
            if self.contains_protected(&root) {
                self.add_around(root, grant);
            } else {
                self.add(root, grant);
            }
            self.add_links(path);
        }
    }

    fn add_task_path(&mut self, path: &Path, grant: Grant) {
        let Ok(resolved) = path.canonicalize() else { return };
        let job_folder = self.sandbox.job_folder.canonicalize();
        if job_folder.is_ok_and(|folder| resolved.starts_with(folder)) {
            // The working and the temporary directories share a mount, because renames cannot cross one.
            let mounted = resolved.parent().filter(|_| grant == Grant::All).unwrap_or(&resolved);
            self.mounts.insert(mounted.to_owned(), Mount::Writable(mounted.to_owned()));
            self.grants.push((resolved, grant));
        } else if grant == Grant::Write && self.sandbox.confinement.check(&resolved).is_ok() {
            // Only the directory for side files lies elsewhere, in the job's output.
            self.add_root(&resolved, grant);
        }
        self.add_links(path);
    }

    /// Recreates in the new root the directories and symbolic links through which a path leads.
    fn add_links(&mut self, path: &Path) {
        // This also excludes cycles.
        if !self.has_own_root || !path.exists() {
            return;
        }
        for step in path.ancestors() {
            let (Some(parent), Some(name)) = (step.parent(), step.file_name()) else { continue };
            let Ok(parent) = parent.canonicalize() else { continue };
            let entry = parent.join(name);
            if let (Ok(target), Ok(resolved)) = (entry.read_link(), entry.canonicalize()) {
                if self.mounts.insert(entry, Mount::Link(resolved)).is_none() {
                    self.add_links(&parent.join(target));
                }
            } else if entry.is_dir() {
                self.mounts.entry(entry).or_insert(Mount::Directory);
            }
        }
    }

    /// Moves the mounts into a new root, which has a private `/proc` and replaces the temporary directories
    /// that are not granted. Returns the grants on the file systems that this creates.
    fn replace_root(&mut self, scratch: &Path) -> io::Result<Vec<(PathBuf, Grant)>> {
        let mut grants = vec![("/".into(), Grant::List), ("/proc".into(), Grant::Read)];
        self.mounts.insert("/proc".into(), Mount::ReadOnly("/proc".into()));
        for (name, target) in DEVICE_LINKS {
            self.mounts.insert(name.into(), Mount::Link(target.into()));
        }
        let mut replacements = Vec::new();
        for (name, backing) in TEMPORARY {
            let path = Path::new(name).canonicalize().unwrap_or_else(|_| name.into());
            self.add_links(Path::new(name));
            let covers =
                |(root, grant): &(PathBuf, Grant)| *grant == Grant::Write && path.starts_with(root);
            if self.grants.iter().any(covers) {
                continue;
            }
            let backing = backing.map(|name| scratch.canonicalize().map(|at| at.join(name)));
            let backing = backing.transpose()?;
            let has_shared_entry = root::shared_entries(&self.mounts, &path).next().is_some();
            let grant = if has_shared_entry { Grant::Write } else { Grant::All };
            match &backing {
                Some(directory) => {
                    fs::create_dir_all(directory)?;
                    self.grants.push((directory.clone(), grant));
                }
                None => grants.push((path.clone(), grant)),
            }
            replacements.push(Replacement { path, backing });
        }
        self.mounts = root::arrange(&self.mounts, &replacements);
        Ok(grants)
    }

    fn contains_protected(&self, path: &Path) -> bool {
        self.protected.iter().any(|own| own.starts_with(path))
            || (self.sandbox.options.is_data_directory)(path)
            // The disks in it hold every file.
            || path == Path::new("/dev")
    }

    fn add(&mut self, path: PathBuf, grant: Grant) {
        // Devices and sockets work on read-only mounts.
        if matches!(grant, Grant::Write | Grant::All) && (path.is_dir() || path.is_file()) {
            self.mounts.insert(path.clone(), Mount::Writable(path.clone()));
        } else if self.has_own_root {
            self.mounts.insert(path.clone(), Mount::ReadOnly(path.clone()));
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
        if self.has_own_root {
            // Pseudoterminals work only if `/dev` is one mount. Landlock guards the disks in it.
            let is_devices = path == Path::new("/dev");
            let mount = if is_devices { Mount::ReadOnly(path.clone()) } else { Mount::Directory };
            self.mounts.insert(path.clone(), mount);
        }
        let mut others = Vec::new();
        for entry in entries.flatten() {
            let Ok(kind) = entry.file_type() else { continue };
            let entry = entry.path();
            if kind.is_symlink() {
                if let Some(target) = entry.read_link().ok().filter(|_| self.has_own_root) {
                    self.mounts.insert(entry, Mount::Link(target));
                }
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

const DEVICES: [&str; 5] = ["null", "zero", "full", "random", "urandom"];
const DEVICE_LINKS: [(&str, &str); 4] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
];
/// The directories that programs write to whatever `TMPDIR` says, and the attempt's directories that can
/// replace them. Shared memory stays in memory.
const TEMPORARY: [(&str, Option<&str>); 3] =
    [("/tmp", Some("private-tmp")), ("/var/tmp", Some("private-var-tmp")), ("/dev/shm", None)];

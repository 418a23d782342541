//! A command's mount namespace, in which everything is read-only except for the planned mounts.

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{chdir, getegid, geteuid};

use super::Mount;
use super::system_calls::{
    attach_tree, clone_tree, make_mounts_private, make_read_only, mount_tmpfs, unshare_mounts,
};

/// All arguments are prepared, because the child process must not allocate.
pub(super) struct Namespace {
    /// Parents come first.
    points: Vec<MountPoint>,
    id_maps: [(&'static CStr, String); 3],
    folder: CString,
}

struct MountPoint {
    path: CString,
    mount: Mount,
    /// Inside a hidden directory: the entries to create, and whether each is a directory.
    missing: Vec<(CString, bool)>,
    tree: Option<OwnedFd>,
}

impl Namespace {
    /// `mounts` is sorted by path. `folder` is the working directory.
    pub fn new(mounts: &[(PathBuf, Mount)], folder: &Path) -> io::Result<Namespace> {
        let text = |path: &Path| CString::new(path.as_os_str().as_bytes());
        let mut points = Vec::new();
        let mut above: Vec<(&PathBuf, Mount)> = Vec::new();
        for (path, mount) in mounts {
            above.retain(|(parent, _)| path.starts_with(parent));
            let mut missing = Vec::new();
            if let Some((hidden, Mount::Hidden)) = above.last() {
                for entry in path.ancestors().take_while(|entry| entry != hidden) {
                    missing.insert(0, (text(entry)?, entry.is_dir()));
                }
            }
            points.push(MountPoint { path: text(path)?, mount: *mount, missing, tree: None });
            above.push((path, *mount));
        }
        let unchanged = |id: u32| format!("{id} {id} 1");
        let id_maps = [
            (c"/proc/self/setgroups", "deny".to_owned()),
            (c"/proc/self/uid_map", unchanged(geteuid().as_raw())),
            (c"/proc/self/gid_map", unchanged(getegid().as_raw())),
        ];
        Ok(Namespace { points, id_maps, folder: text(folder)? })
    }

    /// Moves this process, which must have one thread, into the namespace.
    pub fn enter(&mut self) -> io::Result<()> {
        // Root needs no user namespace, and would lose access to other users' files in one.
        if unshare_mounts(false).is_err() {
            unshare_mounts(true)?;
            for (path, map) in &self.id_maps {
                let file = rustix::fs::open(*path, OFlags::WRONLY, Mode::empty())?;
                rustix::io::write(file, map.as_bytes())?;
            }
        }
        make_mounts_private()?;
        self.clone_trees(Mount::Writable)?;
        make_read_only(c"/", true)?;
        self.clone_trees(Mount::ReadOnly)?;
        for point in &self.points {
            unless_removed(point.attach())?;
        }
        for point in self.points.iter().filter(|point| point.mount == Mount::Hidden) {
            unless_removed(make_read_only(&point.path, false))?;
        }
        // The old working directory is on a covered mount, where `..` would lead to hidden files.
        Ok(chdir(&*self.folder)?)
    }

    fn clone_trees(&mut self, mount: Mount) -> io::Result<()> {
        for point in self.points.iter_mut().filter(|point| point.mount == mount) {
            point.tree = unless_removed(clone_tree(&point.path))?;
        }
        Ok(())
    }
}

impl MountPoint {
    fn attach(&self) -> io::Result<()> {
        for (path, is_directory) in &self.missing {
            let created = if *is_directory {
                rustix::fs::mkdir(&**path, Mode::RWXU)
            } else {
                rustix::fs::open(&**path, OFlags::CREATE, Mode::RUSR).map(drop)
            };
            if created != Err(Errno::EXIST) {
                created?;
            }
        }
        match &self.tree {
            Some(tree) => attach_tree(tree, &self.path),
            None if self.mount == Mount::Hidden => mount_tmpfs(&self.path),
            None => Ok(()),
        }
    }
}

/// Another program may have removed a path since it was planned.
fn unless_removed<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

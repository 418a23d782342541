//! A command's namespaces, as the child process enters them between `fork` and `exec`. In its mount
//! namespace, everything is read-only except for the planned mounts.
//!
//! All arguments are prepared, because the child process must not allocate.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_int};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{chdir, chroot, getegid, geteuid, getpid, setpgid};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};

use super::system_calls::{
    attach_tree, clone_tree, exec_as_init, exit, fork_sibling, make_mounts_private, make_read_only,
    mount_proc, mount_tmpfs, unshare,
};
use super::{Mount, PidNamespace};

pub(super) struct Namespace {
    /// Parents come first.
    points: Vec<MountPoint>,
    /// Present if the command gets a PID namespace.
    init: Option<Init>,
    id_maps: [(&'static CStr, String); 3],
    folder: CString,
}

struct MountPoint {
    path: CString,
    mount: Mount,
    /// The source of a shared tree, or the target of a link. Otherwise it is empty.
    source: CString,
    /// Inside a hidden or replaced directory: the entries to create, and whether each is a directory.
    missing: Vec<(CString, bool)>,
    tree: Option<OwnedFd>,
}

/// The first process of a PID namespace, which `processes.rs` describes.
struct Init {
    program: CString,
    input: PipeReader,
    output: File,
    reports: PipeWriter,
}

impl Namespace {
    /// `folder` is the working directory. If `mounts` hides the root, the command also gets its own
    /// processes, and must be spawned through the second result.
    pub fn new(
        mounts: &BTreeMap<PathBuf, Mount>,
        folder: &Path,
    ) -> io::Result<(Namespace, Option<PidNamespace>)> {
        let points = mounts.iter().map(|(path, mount)| MountPoint::new(path, mount, mounts));
        let points = points.collect::<io::Result<_>>()?;
        let unchanged = |id: u32| format!("{id} {id} 1");
        let id_maps = [
            (c"/proc/self/setgroups", "deny".to_owned()),
            (c"/proc/self/uid_map", unchanged(geteuid().as_raw())),
            (c"/proc/self/gid_map", unchanged(getegid().as_raw())),
        ];
        let has_own_root = mounts.get(Path::new("/")) == Some(&Mount::Hidden);
        let (init, processes) = has_own_root.then(Init::new).transpose()?.unzip();
        Ok((Namespace { points, init, id_maps, folder: c_string(folder)? }, processes))
    }

    /// Moves this process, which must have one thread, into the namespaces. With a PID namespace, the call
    /// returns in a new process.
    pub fn enter(&mut self) -> io::Result<()> {
        if let Some(init) = &self.init {
            self.unshare(libc::CLONE_NEWPID)?;
            init.start_processes()?;
        }
        self.unshare(libc::CLONE_NEWNS)?;
        make_mounts_private()?;
        if self.init.is_some() {
            mount_proc()?;
        }
        self.clone_trees(|mount| matches!(mount, Mount::Writable(_)))?;
        make_read_only(c"/", true)?;
        self.clone_trees(|mount| matches!(mount, Mount::ReadOnly(_)))?;
        for point in &self.points {
            unless_removed(point.attach())?;
        }
        for point in self.points.iter().filter(|point| point.mount == Mount::Hidden) {
            unless_removed(make_read_only(&point.path, false))?;
        }
        // The old working directory is on a covered mount, where `..` would lead to hidden files.
        Ok(chdir(&*self.folder)?)
    }

    fn unshare(&self, kind: c_int) -> io::Result<()> {
        // Root needs no user namespace, and would lose access to other users' files in one.
        if unshare(kind).is_err() {
            unshare(kind | libc::CLONE_NEWUSER)?;
            for (path, map) in &self.id_maps {
                let file = rustix::fs::open(*path, OFlags::WRONLY, Mode::empty())?;
                rustix::io::write(file, map.as_bytes())?;
            }
        }
        Ok(())
    }

    fn clone_trees(&mut self, is_selected: fn(&Mount) -> bool) -> io::Result<()> {
        for point in self.points.iter_mut().filter(|point| is_selected(&point.mount)) {
            point.tree = unless_removed(clone_tree(&point.source))?;
        }
        Ok(())
    }
}

impl MountPoint {
    fn new(path: &Path, mount: &Mount, all: &BTreeMap<PathBuf, Mount>) -> io::Result<MountPoint> {
        let (source, is_directory) = match mount {
            Mount::ReadOnly(source) | Mount::Writable(source) => (&**source, source.is_dir()),
            Mount::Link(target) => (&**target, false),
            Mount::Hidden | Mount::Memory | Mount::Directory => (Path::new(""), true),
        };
        let is_mount = |parent: &&Path| all.get(*parent).is_some_and(|at| *at != Mount::Directory);
        let mut missing = Vec::new();
        if let Some(above) = path.ancestors().skip(1).find(is_mount)
            && all[above].replaces(above)
        {
            for entry in path.ancestors().take_while(|entry| *entry != above) {
                if entry != path || !matches!(mount, Mount::Link(_)) {
                    missing.insert(0, (c_string(entry)?, entry != path || is_directory));
                }
            }
        }
        let (path, source) = (c_string(path)?, c_string(source)?);
        Ok(MountPoint { path, mount: mount.clone(), source, missing, tree: None })
    }

    fn attach(&self) -> io::Result<()> {
        for (path, is_directory) in &self.missing {
            unless_present(if *is_directory {
                rustix::fs::mkdir(&**path, Mode::RWXU)
            } else {
                rustix::fs::open(&**path, OFlags::CREATE, Mode::RUSR).map(drop)
            })?;
        }
        match (&self.mount, &self.tree) {
            (_, Some(tree)) => attach_tree(tree, &self.path),
            (Mount::Hidden, _) if self.path.as_bytes() == b"/" => {
                // Any directory can hold the new root, since all trees have been cloned.
                mount_tmpfs(c"/dev")?;
                chroot(c"/dev")?;
                Ok(chdir(c"/")?)
            }
            (Mount::Hidden | Mount::Memory, _) => mount_tmpfs(&self.path),
            (Mount::Link(_), _) => unless_present(rustix::fs::symlink(&*self.source, &*self.path)),
            _ => Ok(()),
        }
    }
}

impl Init {
    /// Fails with `NotFound` on a machine without `cat`.
    fn new() -> io::Result<(Init, PidNamespace)> {
        let is_executable = |path: &&CStr| rustix::fs::access(*path, Access::EXEC_OK).is_ok();
        let program = CAT.into_iter().find(is_executable).ok_or(io::ErrorKind::NotFound)?.into();
        let output = File::options().write(true).open("/dev/null")?;
        let ((input, input_writer), (report_reader, reports)) = (io::pipe()?, io::pipe()?);
        let processes = PidNamespace::new(report_reader, input_writer);
        Ok((Init { program, input, output, reports }, processes))
    }

    /// Starts the init process and the command's process, and exits. It returns `Ok` only in the latter.
    fn start_processes(&self) -> io::Result<()> {
        if self.fork_and_report(1)? {
            dup2_stdin(&self.input)?;
            dup2_stdout(&self.output)?;
            dup2_stderr(&self.output)?;
            return Err(exec_as_init(&self.program));
        }
        // Scripts name shared files by `$$`. No other process gets this one's ID while the command runs.
        if self.fork_and_report(getpid().as_raw_nonzero().get())? {
            return Ok(setpgid(None, None)?);
        }
        exit()
    }

    /// Returns `true` in the new process.
    fn fork_and_report(&self, inner_id: i32) -> io::Result<bool> {
        let id = fork_sibling(inner_id)?;
        if id != 0 {
            rustix::io::write(&self.reports, &id.to_ne_bytes())?;
        }
        Ok(id == 0)
    }
}

pub(super) fn c_string(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}

/// Another program may have removed a path since it was planned.
fn unless_removed<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn unless_present(created: Result<(), Errno>) -> io::Result<()> {
    if created == Err(Errno::EXIST) { Ok(()) } else { Ok(created?) }
}

/// The last path is that of NixOS.
const CAT: [&CStr; 3] = [c"/bin/cat", c"/usr/bin/cat", c"/run/current-system/sw/bin/cat"];

//! Safe wrappers of the sandbox's system calls. None allocates, so they can run between `fork` and `exec`.

#![expect(unsafe_code, reason = "rustix has no safe form of most of these calls")]

use std::ffi::{CStr, c_char, c_int, c_long, c_ulong};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::{io, ptr};

use libc::{AT_FDCWD, AT_RECURSIVE, syscall};

fn checked(result: impl Into<c_long>) -> io::Result<c_long> {
    let result = result.into();
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// `namespaces` has only `CLONE_NEW*` flags.
pub(super) fn unshare(namespaces: c_int) -> io::Result<()> {
    // SAFETY: these flags change neither memory nor descriptors.
    checked(unsafe { libc::unshare(namespaces) }).map(drop)
}

/// Like `fork`, but the new process is a child of this one's parent, and has `inner_id` in its own PID
/// namespace. The caller must have one thread.
pub(super) fn fork_sibling(inner_id: i32) -> io::Result<i32> {
    let (flags, ids) =
        (libc::CLONE_PARENT as u64, (&raw const inner_id).expose_provenance() as u64);
    // The fields of `struct clone_args`, up to `set_tid` and `set_tid_size`.
    let arguments = [flags, 0, 0, 0, 0, 0, 0, 0, ids, 1];
    // SAFETY: the kernel only reads the arguments. The new process continues on a copy of this one's stack.
    let result = unsafe { syscall(libc::SYS_clone3, arguments.as_ptr(), size_of_val(&arguments)) };
    checked(result).map(|id| id as i32)
}

/// Executes a program without an environment. The kernel reaps the orphans that it adopts.
pub(super) fn exec_as_init(program: &CStr) -> io::Error {
    let arguments = [program.as_ptr(), ptr::null()];
    let environment = [ptr::null::<c_char>()];
    // SAFETY: no handler is installed, and both arrays end with a null pointer.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
        libc::execve(program.as_ptr(), arguments.as_ptr(), environment.as_ptr());
    }
    io::Error::last_os_error()
}

/// Ends this process without running the worker's exit handlers.
pub(super) fn exit() -> ! {
    // SAFETY: it accesses no memory.
    unsafe { libc::_exit(0) }
}

/// Keeps later mounts out of other namespaces.
pub(super) fn make_mounts_private() -> io::Result<()> {
    mount(c"/", c"none", libc::MS_REC | libc::MS_PRIVATE, c"")
}

pub(super) fn mount_tmpfs(path: &CStr) -> io::Result<()> {
    mount(path, c"tmpfs", 0, c"")
}

/// Mounts the `/proc` of this process's PID namespace. It hides the processes outside the reader's Landlock
/// domain, because the init process has the worker's arguments until it executes its program.
pub(super) fn mount_proc() -> io::Result<()> {
    let flags = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
    mount(c"/proc", c"proc", flags, c"hidepid=ptraceable")
}

fn mount(path: &CStr, kind: &CStr, flags: c_ulong, options: &CStr) -> io::Result<()> {
    let (kind, options) = (kind.as_ptr(), options.as_ptr().cast());
    // SAFETY: the kernel only reads the strings.
    checked(unsafe { libc::mount(kind, path.as_ptr(), kind, flags, options) }).map(drop)
}

pub(super) fn make_read_only(path: &CStr, is_recursive: bool) -> io::Result<()> {
    const MOUNT_ATTR_RDONLY: u64 = 1;
    // The fields of `struct mount_attr`.
    let change = [MOUNT_ATTR_RDONLY, 0, 0, 0];
    let (flags, size) = (if is_recursive { AT_RECURSIVE } else { 0 }, size_of_val(&change));
    // SAFETY: the kernel only reads the string and the array.
    let result = unsafe {
        syscall(libc::SYS_mount_setattr, AT_FDCWD, path.as_ptr(), flags, change.as_ptr(), size)
    };
    checked(result).map(drop)
}

/// A detached copy of the mounts at and below a path.
pub(super) fn clone_tree(path: &CStr) -> io::Result<OwnedFd> {
    const OPEN_TREE_CLONE: i32 = 1;
    let flags = OPEN_TREE_CLONE | libc::O_CLOEXEC | libc::AT_SYMLINK_NOFOLLOW | AT_RECURSIVE;
    // SAFETY: the kernel only reads the string, and returns a new descriptor.
    unsafe {
        let tree = checked(syscall(libc::SYS_open_tree, AT_FDCWD, path.as_ptr(), flags))?;
        Ok(OwnedFd::from_raw_fd(tree as i32))
    }
}

pub(super) fn attach_tree(tree: &OwnedFd, path: &CStr) -> io::Result<()> {
    const MOVE_MOUNT_F_EMPTY_PATH: i32 = 4;
    let (tree, flags) = (tree.as_raw_fd(), MOVE_MOUNT_F_EMPTY_PATH);
    // SAFETY: the kernel only reads the strings.
    let result = unsafe {
        syscall(libc::SYS_move_mount, tree, c"".as_ptr(), AT_FDCWD, path.as_ptr(), flags)
    };
    checked(result).map(drop)
}

pub(super) fn landlock_restrict_self(ruleset: &OwnedFd) -> io::Result<()> {
    // SAFETY: it accesses no memory.
    checked(unsafe { syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0) }).map(drop)
}

/// Grants `access` at and below a directory.
pub(super) fn landlock_add_rule(ruleset: &OwnedFd, at: &OwnedFd, access: u64) -> io::Result<()> {
    const RULE_PATH_BENEATH: c_int = 1;
    // The fields of the packed `struct landlock_path_beneath_attr`.
    let mut rule = [0; 12];
    rule[..8].copy_from_slice(&access.to_ne_bytes());
    rule[8..].copy_from_slice(&at.as_raw_fd().to_ne_bytes());
    let ruleset = ruleset.as_raw_fd();
    // SAFETY: the kernel only reads the array.
    let result = unsafe {
        syscall(libc::SYS_landlock_add_rule, ruleset, RULE_PATH_BENEATH, rule.as_ptr(), 0)
    };
    checked(result).map(drop)
}

//! Safe wrappers of the sandbox's system calls. None allocates, so they can run between `fork` and `exec`.

#![expect(unsafe_code, reason = "rustix has no safe form of most of these calls")]

use std::ffi::{CStr, c_long, c_ulong};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::{io, ptr};

use libc::{AT_FDCWD, AT_RECURSIVE, syscall};

fn checked(result: impl Into<c_long>) -> io::Result<c_long> {
    let result = result.into();
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

pub(super) fn unshare_mounts(with_users: bool) -> io::Result<()> {
    let users = if with_users { libc::CLONE_NEWUSER } else { 0 };
    // SAFETY: these flags change neither memory nor descriptors.
    checked(unsafe { libc::unshare(libc::CLONE_NEWNS | users) }).map(drop)
}

/// Keeps later mounts out of other namespaces.
pub(super) fn make_mounts_private() -> io::Result<()> {
    mount(c"/", c"none", libc::MS_REC | libc::MS_PRIVATE)
}

pub(super) fn mount_tmpfs(path: &CStr) -> io::Result<()> {
    mount(path, c"tmpfs", 0)
}

fn mount(path: &CStr, kind: &CStr, flags: c_ulong) -> io::Result<()> {
    // SAFETY: the kernel only reads the strings.
    let result =
        unsafe { libc::mount(kind.as_ptr(), path.as_ptr(), kind.as_ptr(), flags, ptr::null()) };
    checked(result).map(drop)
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

pub(super) fn set_seccomp_filter(filter: &[libc::sock_filter]) -> io::Result<()> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    let mode = c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: the kernel only reads the program and its instructions.
    checked(unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) }).map(drop)
}

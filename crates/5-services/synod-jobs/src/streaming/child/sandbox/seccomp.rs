//! The filter for commands without a mount namespace. It cannot see paths, so it forbids all changes of
//! modes, owners and extended attributes, and all Unix sockets except for pairs.

use std::io;

use libc::{BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET, BPF_W, sock_filter};

struct Architecture {
    audit_id: u32,
    socket: u32,
    /// The variants of `chmod`, `chown`, `setxattr` and `removexattr`.
    forbidden: &'static [u32],
}

const X86_64: Architecture = Architecture {
    audit_id: 0xC000_003E,
    socket: 41,
    forbidden: &[90, 91, 268, 92, 93, 94, 260, 188, 189, 190, 197, 198, 199],
};
const AARCH64: Architecture = Architecture {
    audit_id: 0xC000_00B7,
    socket: 198,
    forbidden: &[52, 53, 54, 55, 5, 6, 7, 14, 15, 16],
};
/// Its operations bypass filters.
const IO_URING_SETUP: u32 = 425;
/// This call and all newer ones seem not to exist, as on Linux 6.5.
const FCHMODAT2: u32 = 452;
/// Offsets in `struct seccomp_data`.
const CALL: u32 = 0;
const AUDIT_ID: u32 = 4;
const FIRST_ARGUMENT: u32 = 16;

pub(super) fn filter() -> io::Result<Vec<sock_filter>> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => X86_64,
        "aarch64" => AARCH64,
        _ => return Err(io::Error::other("this machine allows no mount namespaces")),
    };
    let instruction = |code: u32, k, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0);
    // These two guard the next instruction.
    let when = |test: u32, value| instruction(BPF_JMP | test, value, 0, 1);
    let unless = |value| instruction(BPF_JMP | BPF_JEQ, value, 1, 0);
    let fail = |errno: i32| instruction(BPF_RET, libc::SECCOMP_RET_ERRNO | errno as u32, 0, 0);
    let allow = instruction(BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0);

    let mut filter = vec![load(AUDIT_ID), unless(architecture.audit_id), fail(libc::ENOSYS)];
    filter.extend([load(CALL), when(BPF_JGE, FCHMODAT2), fail(libc::ENOSYS)]);
    for call in architecture.forbidden.iter().chain(&[IO_URING_SETUP]) {
        filter.extend([when(BPF_JEQ, *call), fail(libc::EPERM)]);
    }
    filter.extend([unless(architecture.socket), allow, load(FIRST_ARGUMENT)]);
    filter.extend([when(BPF_JEQ, libc::AF_UNIX as u32), fail(libc::EPERM), allow]);
    Ok(filter)
}

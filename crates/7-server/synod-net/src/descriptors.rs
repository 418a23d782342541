//! Keeps a part of the process's file descriptors for storage and peers.
//!
//! The kernel always assigns the lowest free number. So if no client's socket may have one of the highest
//! numbers, those stay available, whichever ports the clients use and however many nodes share the process.

use std::io;
use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

/// Fails for a socket, accepted from or opened for a client, that has a reserved descriptor. Close it then.
pub fn check_client_socket(socket: &impl AsRawFd) -> io::Result<()> {
    let number = u64::from(socket.as_raw_fd().unsigned_abs());
    match getrlimit(Resource::Nofile).current {
        Some(limit) if number >= limit - reserved(limit) => Err(io::Error::other(format!(
            "clients have used their part of the limit of {limit} open files; raise `ulimit -n`"
        ))),
        _ => Ok(()),
    }
}

/// The engine takes up to a quarter of the limit. The rest is for the WAL, segments and peers.
fn reserved(limit: u64) -> u64 {
    (limit / 2).min(MAX_RESERVED)
}

const MAX_RESERVED: u64 = 2048;

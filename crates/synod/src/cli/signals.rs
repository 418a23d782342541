//! The signals that stop a command.

use std::io;

pub use synod_net::signals::StopSignals;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGCHLD: a child process may have ended.
pub fn children() -> io::Result<Signal> {
    signal(SignalKind::child())
}

/// What shells say of a process that SIGINT ended.
pub const INTERRUPTED: u8 = 130;

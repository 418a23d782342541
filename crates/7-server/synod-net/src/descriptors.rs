//! Keeps a part of the process's file descriptors for storage and peers.
//!
//! The kernel always assigns the lowest free number. So if no client's socket may have one of the highest
//! numbers, those stay available, whichever ports the clients use and however many nodes share the process.
//!
//! Of the reserved numbers, connections to backends may use the lowest quarter, the few in a port's
//! `Overflow` the lower half, and accepted peer connections three quarters.

use std::collections::VecDeque;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};
use synod_base::lock;

/// Fails for a socket, accepted from or opened for a client, that has a reserved descriptor. Close it then.
pub fn check_client_socket(socket: &impl AsRawFd) -> io::Result<()> {
    check(socket, 4)
}

/// The same for a connection that the node's own work may need too, such as one to a MySQL server.
pub fn check_backend_socket(socket: &impl AsRawFd) -> io::Result<()> {
    check(socket, 3)
}

pub(crate) fn check_peer_socket(socket: &impl AsRawFd) -> io::Result<()> {
    check(socket, 1)
}

/// Whether a connection has recently found its part of the descriptors used up.
pub fn are_exhausted() -> bool {
    lock(&EXHAUSTED_AT).is_some_and(|at| at.elapsed() < REPORT_FOR)
}

/// The number of descriptors that this process may have.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The connections that one port serves beyond the clients' part, oldest first. They are replaced by newer
/// ones, so that idle connections cannot lock out short requests, health checks and `synod doctor`.
#[derive(Default)]
pub(crate) struct Overflow(VecDeque<(Instant, Weak<TcpStream>)>);

impl Overflow {
    /// Returns a second handle of the socket, which must be kept until the connection has ended.
    pub fn admit(&mut self, socket: &impl AsFd, now: Instant) -> Option<Arc<TcpStream>> {
        let handle = Arc::new(TcpStream::from(socket.as_fd().try_clone_to_owned().ok()?));
        check(&*handle, 2).ok()?;
        self.0.retain(|(_, open)| open.strong_count() > 0);
        if self.0.len() >= overflow_capacity() {
            self.0.front().filter(|(since, _)| *since + MIN_OVERFLOW_AGE <= now)?;
            if let Some(oldest) = self.0.pop_front()?.1.upgrade() {
                // It fails only if the client has disconnected.
                drop(oldest.shutdown(Shutdown::Both));
            }
        }
        self.0.push_back((now, Arc::downgrade(&handle)));
        Some(handle)
    }
}

fn overflow_capacity() -> usize {
    (reserved(limit()) / 128).max(4) as usize
}

/// Fails if the descriptor is in the highest `kept_quarters` of the reserved ones.
fn check(socket: &impl AsRawFd, kept_quarters: u64) -> io::Result<()> {
    let (number, limit) = (u64::from(socket.as_raw_fd().unsigned_abs()), limit());
    if number < limit - reserved(limit) * kept_quarters / 4 {
        return Ok(());
    }
    *lock(&EXHAUSTED_AT) = Some(Instant::now());
    Err(io::Error::other(format!(
        "clients have used their part of the limit of {limit} open files; raise `ulimit -n`"
    )))
}

/// The engine takes up to a quarter of the limit. The rest is for the WAL, segments and peers.
fn reserved(limit: u64) -> u64 {
    (limit / 2).min(MAX_RESERVED)
}

const MAX_RESERVED: u64 = 2048;

/// A connection in the overflow has at least this long for its requests.
const MIN_OVERFLOW_AGE: Duration = Duration::from_secs(1);

/// Long enough for the next scrape of the metrics.
const REPORT_FOR: Duration = Duration::from_secs(60);

static EXHAUSTED_AT: Mutex<Option<Instant>> = Mutex::new(None);

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_full_overflow_closes_its_oldest_connection_unless_that_is_new() {
        let (port, now) = (TcpListener::bind("127.0.0.1:0").unwrap(), Instant::now());
        let mut overflow = Overflow::default();
        let mut connect = |at| {
            let client = TcpStream::connect(port.local_addr().unwrap()).unwrap();
            Some((client, overflow.admit(&port.accept().unwrap().0, at)?))
        };
        let mut open = Vec::from_iter((0..overflow_capacity()).map(|_| connect(now).unwrap()));
        assert!(connect(now).is_none());
        assert!(connect(now + MIN_OVERFLOW_AGE).is_some());
        assert_eq!(open[0].0.read(&mut [0]).unwrap(), 0);
        assert!(connect(now).is_some(), "a connection that has ended frees its place");
    }
}

//! Repeats a small task on another thread while a long one runs.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use super::join;
use crate::cli::import::Connection;
use crate::cli::{Failure, Outcome};

/// Short enough for the lowest idle `timeout` of Redis, which is one second.
pub const PING_INTERVAL: Duration = Duration::from_millis(250);

/// Calls `beat` after each interval until `work` is done. A failure of `beat` is returned at the end.
pub fn with_heartbeat<T>(
    interval: Duration,
    mut beat: impl FnMut() -> Outcome + Send,
    work: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (done, wait) = channel::<()>();
    thread::scope(|scope| {
        let beats = scope.spawn(move || -> Outcome {
            while wait.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                beat()?;
            }
            Ok(())
        });
        let result = work();
        drop(done);
        let beaten = join(beats);
        result.and_then(|value| beaten.map(|()| value))
    })
}

/// Keeps Redis from closing these connections as idle. A new connection could lead to a restarted server.
pub fn keep_alive<T>(
    mut connections: Vec<&mut Connection>,
    work: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    with_heartbeat(PING_INTERVAL, || connections.iter_mut().try_for_each(|one| ping(one)), work)
}

/// Any reply will do, because the user may lack the right to `PING`.
pub fn ping(connection: &mut Connection) -> Outcome {
    connection.call(&["PING"]).map(drop)
}

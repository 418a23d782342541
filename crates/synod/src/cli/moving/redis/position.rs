//! [`Position`]: a point in a master's replication stream. [`Hold`] keeps the follower from passing one.

use std::fmt;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::synod_port::{Status, Synod};
use super::topology::Master;
use super::{checked, failed, field, items, text};
use crate::cli::import::Connection;
use crate::cli::output::size;
use crate::cli::{Failure, Outcome};

#[derive(Clone, Default)]
pub struct Position {
    /// The replication ID. Offsets are comparable only within one.
    pub id: String,
    pub offset: u64,
    /// The database that the stream has selected there.
    pub database: u64,
}

impl Position {
    pub fn parse(text: &str) -> Option<Position> {
        let mut words = text.split(' ');
        let (id, offset) = (words.next()?.into(), words.next()?.parse().ok()?);
        Some(Position { id, offset, database: words.next().unwrap_or("0").parse().ok()? })
    }

    /// The end of a master's stream.
    pub fn of_master(connection: &mut Connection) -> Result<Position, Failure> {
        let info = text(&checked(connection, &["INFO", "replication"])?);
        Position::in_info(&info, connection)
    }

    /// The same from this connection's reply to `INFO replication`.
    pub fn in_info(info: &str, connection: &Connection) -> Result<Position, Failure> {
        let (id, offset) = (field(info, "master_replid"), field(info, "master_repl_offset"));
        let position = Position::parse(&format!("{id} {offset}"));
        let position = position.filter(|_| field(info, "role") == "master");
        position.ok_or_else(|| connection.failure("is no longer a master"))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.id, self.offset, self.database)
    }
}

/// Waits until Synod has applied each master's stream up to its goal. It gives up at the deadline, or after
/// `--timeout` without progress.
pub fn wait_for(
    synod: &mut Synod,
    masters: &[Master],
    goals: &[Position],
    deadline: Option<Instant>,
) -> Result<Status, Failure> {
    let (mut least_bytes, mut progressed) = (u64::MAX, Instant::now());
    loop {
        let (status, mut bytes) = (synod.status()?, 0);
        if status.state != "following" {
            return failed(format!("Synod is behind: its state is now {}", status.state));
        }
        for (master, goal) in masters.iter().zip(goals) {
            let Some(own) = status.positions.get(&master.name).filter(|own| {
                status.positions.len() == masters.len() && master.has_history(&own.id)
            }) else {
                return failed(format!(
                    "Synod has a copy of {}, and not of the current data of {}; see the output of \
                     `synod move follow`",
                    status.source, master.address
                ));
            };
            bytes += goal.offset.saturating_sub(own.offset).max(u64::from(own.id != goal.id));
        }
        if bytes == 0 {
            return Ok(status);
        } else if bytes < least_bytes {
            (least_bytes, progressed) = (bytes, Instant::now());
        }
        if deadline.is_some_and(|deadline| Instant::now() > deadline) {
            return failed(format!("Synod was still {} behind after --max-pause", size(bytes)));
        } else if progressed.elapsed() > synod.address().timeout {
            let advice = "check that `synod move follow` is running";
            return failed(format!("Synod is {} behind; {advice}", size(bytes)));
        }
        sleep(POLL_INTERVAL);
    }
}

/// Subscriptions to channels whose names have an offset. Unlike a stored record, they end with the process.
pub struct Hold {
    _subscriber: Connection,
}

impl Hold {
    pub fn new(synod: &Synod, masters: &[Master], at: &[Position]) -> Result<Hold, Failure> {
        let mut subscriber = Connection::open(synod.address())?;
        masters.iter().zip(at).try_for_each(|(master, at)| -> Outcome {
            let channel = format!("{HOLD_CHANNEL}:{}:{}", master.name, at.offset);
            checked(&mut subscriber, &["SUBSCRIBE", &channel]).map(drop)
        })?;
        Ok(Hold { _subscriber: subscriber })
    }

    /// The offset that the follower of this master must not pass.
    pub fn limit(synod: &mut Synod, name: &str) -> Result<u64, Failure> {
        let channels =
            synod.checked(&["PUBSUB", "CHANNELS", &format!("{HOLD_CHANNEL}:{name}:*")])?;
        let offsets = items(&channels).iter().map(text);
        let offsets = offsets.filter_map(|name| name.rsplit(':').next()?.parse::<u64>().ok());
        Ok(offsets.min().unwrap_or(u64::MAX))
    }
}

pub const POLL_INTERVAL: Duration = Duration::from_millis(5);
const HOLD_CHANNEL: &str = "synod-move:hold";

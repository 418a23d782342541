//! [`Copier`]: a running `synod move back`, as other processes see it.
//!
//! Its connections to Redis are named `synod-move-back:RUN:ROUND`. A round copies all changes that Synod had
//! acknowledged before the round began. Round 0 is a full copy, and always uses new connections.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::position::POLL_INTERVAL;
use super::topology::Master;
use super::{attribute, checked, failed, text};
use crate::cli::import::Connection;
use crate::cli::{Failure, Outcome};

/// For each master, a connection and the ID of the copier's connection.
pub struct Copier(Vec<(Connection, String)>);

/// One connection of a copier.
pub struct Client {
    pub id: String,
    pub run: String,
    round: u64,
}

impl Copier {
    pub fn find(masters: &[Master]) -> Result<Option<Copier>, Failure> {
        let mut all = Vec::new();
        for master in masters {
            let mut connection = Connection::open(&master.address)?;
            let Some(client) = clients(&mut connection, &[])?.pop() else { return Ok(None) };
            all.push((connection, client.id));
        }
        Ok(Some(Copier(all)))
    }

    /// Waits until Redis has all that Synod has now.
    pub fn catch_up(&mut self, timeout: Duration) -> Outcome {
        // The next round may already have begun.
        let (began, goal) = (Instant::now(), self.rounds()?.1 + 2);
        while self.rounds()?.0 < goal {
            if began.elapsed() > timeout {
                let why = "`synod move back` did not copy the latest changes in time";
                return failed(format!("Redis is behind: {why}; see --max-pause and --timeout"));
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// The lowest and the highest over all masters.
    fn rounds(&mut self) -> Result<(u64, u64), Failure> {
        let (mut lowest, mut highest) = (u64::MAX, 0);
        for (connection, id) in &mut self.0 {
            match clients(connection, &["ID", id.as_str()])?.pop().map(|client| client.round) {
                None => return failed("`synod move back` has stopped or started over"),
                Some(0) => return failed("Redis is behind: `synod move back` is still copying"),
                Some(round) => (lowest, highest) = (lowest.min(round), highest.max(round)),
            }
        }
        Ok((lowest, highest))
    }

    pub fn connections(&mut self) -> Vec<&mut Connection> {
        self.0.iter_mut().map(|(connection, _)| connection).collect()
    }

    pub fn disconnect(&mut self) -> Outcome {
        self.0.iter_mut().try_for_each(|(connection, id)| kill(connection, id))
    }
}

pub fn announce(connection: &mut Connection, run: &str, round: u64) -> Outcome {
    checked(connection, &["CLIENT", "SETNAME", &format!("{PREFIX}{run}:{round}")]).map(drop)
}

/// Oldest first.
pub fn clients(connection: &mut Connection, filter: &[&str]) -> Result<Vec<Client>, Failure> {
    let list = text(&checked(connection, &[&["CLIENT", "LIST"][..], filter].concat())?);
    Ok(Vec::from_iter(list.lines().filter_map(|line| {
        let (run, round) = attribute(line, "name")?.strip_prefix(PREFIX)?.split_once(':')?;
        Some(Client {
            id: attribute(line, "id")?.into(),
            run: run.into(),
            round: round.parse().ok()?,
        })
    })))
}

pub fn kill(connection: &mut Connection, id: &str) -> Outcome {
    checked(connection, &["CLIENT", "KILL", "ID", id, "SKIPME", "yes"]).map(drop)
}

pub const NOT_RUNNING: &str = "Redis is behind: `synod move back` is not running";
const PREFIX: &str = "synod-move-back:";

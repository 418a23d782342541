//! [`Copier`]: a running `synod move back`, as other processes see it.
//!
//! Its connections to Redis are named `synod-move-back:RUN@EPOCH:ROUND`. A round copies all changes that the
//! Synod with this epoch had acknowledged before the round began. It says nothing about another cluster, even
//! one with equal keys. Round 0 is a full copy, has no epoch, and always uses new connections.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::changes::{Changes, Epoch};
use super::position::POLL_INTERVAL;
use super::synod_port::Synod;
use super::topology::Master;
use super::{attribute, checked, failed, text};
use crate::cli::import::Connection;
use crate::cli::{Failure, Outcome};

pub struct Copier {
    /// For each master, a connection and the ID of the copier's connection.
    masters: Vec<(Connection, String)>,
    /// Only rounds that have read this epoch count.
    epoch: Epoch,
}

/// One connection of a copier.
pub struct Client {
    pub id: String,
    pub run: String,
    epoch: String,
    round: u64,
}

impl Copier {
    pub fn find(synod: &Synod, masters: &[Master]) -> Result<Option<Copier>, Failure> {
        let mut all = Vec::new();
        for master in masters {
            let mut connection = Connection::open(&master.address)?;
            let Some(client) = clients(&mut connection, &[])?.pop() else { return Ok(None) };
            all.push((connection, client.id));
        }
        Ok(Some(Copier { masters: all, epoch: Changes::new(synod)?.epoch() }))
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
        for (connection, id) in &mut self.masters {
            let Some(Client { epoch, round, .. }) =
                clients(connection, &["ID", id.as_str()])?.pop()
            else {
                return failed("`synod move back` has stopped or started over");
            };
            if round == 0 {
                return failed("Redis is behind: `synod move back` is still copying");
            } else if epoch != self.epoch.label() {
                return failed(if epoch.is_empty() { OLDER_VERSION } else { OTHER_CLUSTER });
            }
            (lowest, highest) = (lowest.min(round), highest.max(round));
        }
        Ok((lowest, highest))
    }

    pub fn connections(&mut self) -> Vec<&mut Connection> {
        self.masters.iter_mut().map(|(connection, _)| connection).collect()
    }

    pub fn disconnect(&mut self) -> Outcome {
        self.masters.iter_mut().try_for_each(|(connection, id)| kill(connection, id))
    }
}

pub fn announce(connection: &mut Connection, run: &str, epoch: &str, round: u64) -> Outcome {
    checked(connection, &["CLIENT", "SETNAME", &format!("{PREFIX}{run}@{epoch}:{round}")]).map(drop)
}

/// Oldest first.
pub fn clients(connection: &mut Connection, filter: &[&str]) -> Result<Vec<Client>, Failure> {
    let list = text(&checked(connection, &[&["CLIENT", "LIST"][..], filter].concat())?);
    Ok(Vec::from_iter(list.lines().filter_map(|line| {
        let (run, round) = attribute(line, "name")?.strip_prefix(PREFIX)?.split_once(':')?;
        // Version 0.4 names no epoch.
        let (run, epoch) = run.split_once('@').unwrap_or((run, ""));
        Some(Client {
            id: attribute(line, "id")?.into(),
            run: run.into(),
            epoch: epoch.into(),
            round: round.parse().ok()?,
        })
    })))
}

pub fn kill(connection: &mut Connection, id: &str) -> Outcome {
    checked(connection, &["CLIENT", "KILL", "ID", id, "SKIPME", "yes"]).map(drop)
}

pub const NOT_RUNNING: &str = "Redis is behind: `synod move back` is not running";
const OTHER_CLUSTER: &str = "`synod move back` copies from another cluster, or from a former leader; \
                             check that both commands have the same --to, and try again";
const OLDER_VERSION: &str = "`synod move back` runs an older version; restart it with this one";
const PREFIX: &str = "synod-move-back:";

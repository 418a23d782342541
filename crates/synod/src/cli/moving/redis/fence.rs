//! [`Fence`]: makes Redis servers reject all writes, by demanding more replicas than they can have.
//!
//! Unlike `REPLICAOF` it works in a cluster and causes no failover, and unlike ACL rules it covers every user
//! with one setting. The number is added to the server's own, which can therefore be restored.

use synod_resp::Reply;

use super::copier::kill;
use super::topology::Master;
use super::{attribute, checked, entry, failed, field, message, text, warn};
use crate::cli::import::{Address, Connection};
use crate::cli::{Failure, Outcome};

pub const SETTING: &str = "min-replicas-to-write";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Writable,
    /// Its clients have moved to Synod.
    Stopped,
    /// It has a copy of Synod's data, which `synod move back` may replace.
    Receiving,
}

/// The masters in their order, and then the replicas, which a failover may promote.
pub struct Fence {
    pub servers: Vec<Server>,
    master_count: usize,
}

pub struct Server {
    pub connection: Connection,
    /// As it was found.
    pub mode: Mode,
    own_replicas: u64,
    /// A `min-replicas-max-lag` of 0 turns the setting off.
    is_disabled: bool,
}

impl Fence {
    /// Changes nothing yet.
    pub fn open(masters: &[Master]) -> Result<Fence, Failure> {
        let servers = masters.iter().map(|master| Server::open(&master.address));
        let mut servers = servers.collect::<Result<Vec<_>, _>>()?;
        for address in masters.iter().flat_map(|master| &master.replicas) {
            match Server::open(address).map_err(message) {
                Ok(mut replica) => {
                    let info = text(&checked(&mut replica.connection, &["INFO", "replication"])?);
                    if field(&info, "role") == "master" {
                        return failed(format!(
                            "{address} is a second master; wait for the failover"
                        ));
                    }
                    servers.push(replica);
                }
                Err(why) => warn(format!("{why}; give this replica its master's {SETTING}")),
            }
        }
        Ok(Fence { servers, master_count: masters.len() })
    }

    pub fn masters(&mut self) -> &mut [Server] {
        &mut self.servers[..self.master_count]
    }

    pub fn connections(&mut self) -> Vec<&mut Connection> {
        self.servers.iter_mut().map(|server| &mut server.connection).collect()
    }

    pub fn require_unchanged(&mut self) -> Outcome {
        self.masters().iter_mut().try_for_each(Server::require_unchanged)
    }

    pub fn had_mode(&self, mode: Mode) -> bool {
        self.servers[..self.master_count].iter().any(|server| server.mode == mode)
    }

    /// `None` restores the modes that were found. One server's failure does not stop the others.
    pub fn set(&mut self, mode: Option<Mode>) -> Outcome {
        let all = self.servers.iter_mut().map(|server| server.set(mode.unwrap_or(server.mode)));
        Vec::from_iter(all).into_iter().collect()
    }

    /// Saves the mode in each server's configuration file.
    pub fn save(&mut self, mode: Mode) -> Outcome {
        for server in &mut self.servers {
            let (value, connection) = (server.value(mode), &mut server.connection);
            let reply = connection.call(&["CONFIG", "REWRITE"])?;
            let Reply::Error(why) = &reply else { continue };
            if mode == Mode::Stopped || !why.ends_with(b"without a config file") {
                let why = message(connection.unexpected("CONFIG REWRITE", &reply));
                warn(format!("{why}; if you restart it, set {SETTING} to {value}"));
            }
        }
        Ok(())
    }

    pub fn disconnect_waiting_clients(&mut self) -> Outcome {
        self.connections().into_iter().try_for_each(disconnect_waiting_clients)
    }
}

impl Server {
    fn open(address: &Address) -> Result<Server, Failure> {
        let mut connection = Connection::open(address)?;
        let (mode, own_replicas, is_disabled) = read_mode(&mut connection)?;
        Ok(Server { connection, mode, own_replicas, is_disabled })
    }

    pub fn value(&self, mode: Mode) -> String {
        (mode as u64 * MODE_STEP + self.own_replicas).to_string()
    }

    /// An operator who resets the setting has given up the move, and clients may have written since.
    pub fn require_unchanged(&mut self) -> Outcome {
        if read_mode(&mut self.connection)?.0 == self.mode {
            return Ok(());
        }
        Err(self.connection.failure(format!("has had its {SETTING} changed")))
    }

    fn set(&mut self, mode: Mode) -> Outcome {
        let value = self.value(mode);
        checked(&mut self.connection, &["CONFIG", "SET", SETTING, &value])?;
        if self.is_disabled {
            checked(&mut self.connection, &["CONFIG", "SET", MAX_LAG, "10"])?;
        }
        Ok(())
    }
}

/// Blocked clients and subscribers of the side that clients leave would otherwise wait forever. Those that
/// wait for one of Synod's locks or tasks stay, because these do not move.
pub fn disconnect_waiting_clients(connection: &mut Connection) -> Outcome {
    for line in text(&checked(connection, &["CLIENT", "LIST"])?).lines() {
        if let (Some(id), Some(flags)) = (attribute(line, "id"), attribute(line, "flags"))
            && flags.contains(['b', 'P'])
            && !attribute(line, "cmd").is_some_and(|command| command.starts_with("synod."))
        {
            kill(connection, id)?;
        }
    }
    Ok(())
}

/// Returns the mode, the server's own number of replicas, and whether the setting is turned off.
fn read_mode(connection: &mut Connection) -> Result<(Mode, u64, bool), Failure> {
    let settings = checked(connection, &["CONFIG", "GET", "min-replicas-*"])?;
    let Ok(value) = text(entry(&settings, SETTING)).parse::<u64>() else {
        return Err(connection.failure(format!("does not have the setting {SETTING}")));
    };
    let is_disabled = text(entry(&settings, MAX_LAG)) == "0";
    let value = if is_disabled { 0 } else { value };
    let mode = match value / MODE_STEP {
        0 => Mode::Writable,
        2 => Mode::Receiving,
        _ => Mode::Stopped,
    };
    Ok((mode, value % MODE_STEP, is_disabled))
}

const MAX_LAG: &str = "min-replicas-max-lag";
const MODE_STEP: u64 = 1_000_000;

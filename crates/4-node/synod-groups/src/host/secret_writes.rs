//! Admits writes to the server's tables of credentials while there is no room for bulk data.
//!
//! Each table may grow by an allowance until there is room again. A row that is replaced by one of the same
//! size takes none of it, so the mesh can issue identities however long a topic is full.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{GroupId, Wire};
use synod_request::rows::{Command, Expect};

/// What the tables of credentials may write. The node keeps its public fields current.
#[derive(Debug, Default)]
pub struct SecretWrites {
    /// Each table has one partition.
    pub groups: Vec<GroupId>,
    /// For each table. `None` if the rest of the disk is needed for deletions.
    pub allowance_bytes: Option<u64>,
    /// Since there last was room.
    added_bytes: BTreeMap<GroupId, u64>,
}

impl SecretWrites {
    /// Whether this command may be proposed without room. If so, it is charged.
    pub(super) fn admit(&mut self, group: GroupId, command: &Bytes) -> bool {
        let Some(allowance_bytes) = self.allowance_bytes else { return false };
        if !self.groups.contains(&group) || command.len() > MAX_COMMAND_BYTES {
            return false;
        }
        let (added, bytes) = (self.added_bytes.entry(group).or_default(), growth_bytes(command));
        let fits = bytes <= allowance_bytes.saturating_sub(*added);
        if fits {
            *added += bytes;
        }
        fits
    }

    pub(super) fn on_room(&mut self) {
        self.added_bytes.clear();
    }
}

/// The most that a command adds to its table. Only a condition shows the size of a replaced value.
fn growth_bytes(command: &Bytes) -> u64 {
    let Ok(Command::Txn(txn)) = Command::from_bytes(command.clone()) else {
        return command.len() as u64;
    };
    let puts = txn.writes.iter().filter_map(|(key, value)| {
        let replaced = txn.conditions.iter().find_map(|(checked, expected)| match expected {
            Expect::Value(old) if checked == key => Some(key.stored().len() + old.len()),
            _ => None,
        });
        Some((key.stored().len() + value.as_ref()?.len()).saturating_sub(replaced.unwrap_or(0)))
    });
    puts.sum::<usize>() as u64
}

/// Enough for an old chain of certificates and a new one, with their keys.
const MAX_COMMAND_BYTES: usize = 32 * 1024;

//! What a recovered cluster lacks of the old one. Everything else has all its acknowledged writes.

use std::collections::BTreeSet;

use synod_tables::Catalog;

use super::RecoverError;

/// What the survivors do not have, or may not have.
#[derive(Debug)]
pub struct Losses {
    /// The recovered tables.
    pub catalog: Catalog,
    /// If the key-value store may lack its last writes, the names of the voters that may have them.
    pub key_value_store: Option<Vec<String>>,
    pub partitions: Vec<PartitionLoss>,
    /// The former names of the deleted tables, which can no longer be undeleted.
    pub deleted: Vec<String>,
}

/// What one partition lacks.
#[derive(Debug)]
pub struct PartitionLoss {
    pub table: String,
    pub index: usize,
    pub extent: Extent,
    /// The names of the members that had a replica, and are not among the survivors.
    pub members: Vec<String>,
}

/// How much of a partition is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Extent {
    /// No survivor has a readable replica.
    Everything,
    /// Every replica has damaged segment files.
    DamagedFiles,
    /// The readable replicas are no majority of the voters.
    LastWrites,
}

impl Losses {
    pub(super) fn refuse_missing(&self) -> Result<(), RecoverError> {
        let missing = self.partitions.iter().filter(|loss| loss.extent == Extent::Everything);
        let name = |loss: &PartitionLoss| format!("{}/{}", loss.table, loss.index);
        let partitions = Vec::from_iter(missing.clone().map(name));
        if partitions.is_empty() {
            return Ok(());
        }
        let mut members = BTreeSet::from_iter(missing.flat_map(|loss| loss.members.clone()));
        if members.is_empty() {
            members.insert("no other member".into());
        }
        Err(RecoverError::MissingPartitions { partitions, members: Vec::from_iter(members) })
    }
}

//! The SQL routers' records in the key-value store: the catalog, registrations, commit decisions and IDs.
//!
//! `docs/formats/sql.md` describes the records and why the protocols are safe. Shards are reached only
//! through traits such as [`Branch`] and [`Recovery`], so the simulator runs this code unchanged.

mod catalog_records;
mod catalog_update;
mod cleanup;
mod commit;
mod deadlocks;
mod decision;
mod failover;
mod gtid_set;
mod holds;
mod ids;
mod keys;
mod known_commits;
mod map_copy;
mod marks;
mod monitor;
mod recovery;
mod registration;
mod requests;
mod restore;
mod shard_record;
mod snapshot;
mod store;
#[cfg(test)]
mod tests;
mod turns;
mod usage;
mod verdict;

pub use commit::{Branch, Transaction};
pub use deadlocks::{
    DeadlockDetector, Participant, RunningQuery, ServerWaits, Victim, WaitReports,
};
pub use failover::{Servers, ShardMemory, observe_servers};
pub use gtid_set::GtidSet;
pub use ids::reset_ids_op;
pub use map_copy::{JobStage, MapCopy};
pub use marks::Mark;
pub use recovery::Recovery;
pub use restore::ShardData;
pub use shard_record::{ShardRecord, ShardServer};
pub use snapshot::{PLAIN_COMMIT, ReadViews};
pub use store::Store;
pub use turns::Turn;
pub use usage::Usage;
pub use verdict::{Identity, Observation, Refusal, choose_server};

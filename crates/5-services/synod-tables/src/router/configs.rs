//! Edits the configs in the catalog. The Kafka broker interprets them.

use std::collections::BTreeMap;

use synod_base::Revision;
use synod_client::{Kv, WatchSpec};
use synod_request::Member;
use synod_request::groups::LEDGER_KEY;
use synod_request::kv::KeyRange;

use super::records::Records;
use super::{Router, TopicConfig};
use crate::error::TableError;
use crate::table::Table;

/// By the name of a topic's table. Names that start with a dot belong to no table.
pub type StoredConfigs = BTreeMap<String, TopicConfig>;

/// Followed by the ID of a consumer group: the name of its configs.
pub const GROUP_CONFIG_PREFIX: &str = ".group/";

/// The configs to change, with the tables of the same revision, and members that are no older.
#[derive(Debug)]
pub struct ConfigEdit<'a> {
    pub configs: &'a mut StoredConfigs,
    pub tables: &'a [Table],
    pub members: &'a [Member],
}

#[doc(hidden)]
impl Router {
    /// Changes configs atomically. Returns the result of the attempt that took effect.
    pub async fn edit_configs<T>(
        &self,
        change: &(dyn Fn(ConfigEdit<'_>) -> T + Sync),
    ) -> Result<T, TableError> {
        let edited = self.edit_records(|Records { catalog, configs, .. }, members| {
            Ok(change(ConfigEdit { configs, tables: &catalog.tables, members }))
        });
        edited.await
    }

    /// Waits until the catalog has another revision than `known`.
    pub async fn catalog_changed(&self, known: Option<Revision>) -> Result<(), TableError> {
        let spec = WatchSpec { range: KeyRange::one(LEDGER_KEY), ..WatchSpec::default() };
        let mut changes = self.kv.watch(spec).await?;
        let ledger = self.kv.get(LEDGER_KEY).await?.1;
        if known == Some(ledger.map_or(Revision(0), |ledger| ledger.mod_revision)) {
            changes.next().await?;
        }
        Ok(())
    }

    /// The members that this node knows. It does not access the store.
    pub async fn member_list(&self) -> Result<Vec<Member>, TableError> {
        Ok(self.roster().await?.members)
    }
}

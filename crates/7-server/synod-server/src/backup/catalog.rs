//! The table catalog of a restored snapshot, which has no partitions.

use synod_groups::{ApplyError, ReplicaRestore, Storage};
pub(super) use synod_recovery::{catalog_records, put_all, write_catalog};
use synod_storage::engine::EngineError;
use synod_tables::RestoredCatalog;

use super::feeds::{first_unused_sequence, restart_feeds};
use crate::bootstrap::Origin;

/// Gives the tables that a restored snapshot lists empty partitions, so that they serve.
pub(super) fn start_tables_empty(storage: &Storage, origin: &Origin) -> Result<(), EngineError> {
    let engine = &storage.engine;
    let restored = RestoredCatalog::without_data(catalog_records(&**engine)?, &origin.known);
    // Keys that are no catalog, such as those of an etcd's user, stay as they are.
    let Some(restored) = restored.ok().filter(|own| own.catalog != Default::default()) else {
        return Ok(());
    };
    let names = Vec::from_iter(restored.catalog.tables.iter().map(|table| &*table.name));
    if !names.is_empty() {
        tracing::warn!(
            "a snapshot has no rows or Redis keys, so these tables are restored empty: {}; `synod \
         backups` includes them",
            names.join(", ")
        );
    }
    restart_feeds(engine, true)?;
    let (node, first_id) = (origin.identity.node, first_unused_sequence(&**engine)?);
    let replicas = ReplicaRestore { storage: storage.clone(), node, first_id };
    for group in write_catalog(engine, node, &restored, |_| None)?.into_values() {
        replicas.finish(group).map_err(|error| match error {
            ApplyError::Engine(error) => error,
            ApplyError::Malformed(error) => EngineError::Damaged(error.to_string()),
        })?;
    }
    Ok(())
}

//! The table catalog in a storage engine that no node serves from: reading it, and moving its partitions to
//! the members of a restored cluster.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{GroupId, LogStart, NodeId};
use synod_groups::RestoredGroup;
use synod_state::Machine;
use synod_state::kv::{
    Command, DeleteRangeRequest, EventKind, FrozenKv, KeyRange, KeyValue, Kv, PutRequest,
};
use synod_storage::engine::{Engine, EngineError, EngineRead, WriteBatch};
use synod_tables::{CATALOG_PREFIX, RestoredCatalog, TableKinds};

/// The current keys of the catalog, in order. It reads the whole history.
pub fn catalog_records(view: &dyn EngineRead) -> Result<Vec<KeyValue>, EngineError> {
    let store = FrozenKv::open(view).map_err(|error| EngineError::Damaged(error.to_string()))?;
    let mut records = BTreeMap::new();
    store.events(&mut |_, event| {
        if event.kv.key.starts_with(CATALOG_PREFIX.as_bytes()) {
            records
                .insert(event.kv.key.clone(), (event.kind == EventKind::Put).then_some(event.kv));
        }
        ControlFlow::Continue(())
    })?;
    Ok(records.into_values().flatten().collect())
}

/// Writes these keys, each in a revision of its own.
pub fn put_all(engine: &Arc<dyn Engine>, records: Vec<(String, Bytes)>) -> Result<(), EngineError> {
    execute_all(engine, records.into_iter().map(put))
}

fn put((key, value): (String, Bytes)) -> Command {
    Command::Put(PutRequest { key: key.into(), value, ..PutRequest::default() })
}

fn execute_all(
    engine: &Arc<dyn Engine>,
    commands: impl Iterator<Item = Command>,
) -> Result<(), EngineError> {
    let (mut kv, mut batch) = (Kv::load(engine.clone())?, WriteBatch::default());
    for command in commands {
        kv.execute(&command, &mut batch)?.expect("a command without a lease is not refused");
    }
    engine.write(batch)
}

/// Writes the catalog, and returns the node's groups. Those without a position in the backup start empty.
pub fn write_catalog(
    engine: &Arc<dyn Engine>,
    node: NodeId,
    restored: &RestoredCatalog,
    position_of: impl Fn(GroupId) -> Option<LogStart>,
) -> Result<BTreeMap<GroupId, RestoredGroup>, EngineError> {
    let deletes = RestoredCatalog::deleted_prefixes().map(|prefix| {
        Command::DeleteRange(DeleteRangeRequest { range: KeyRange::prefix(prefix), prev_kv: false })
    });
    execute_all(engine, restored.records().into_iter().map(put).chain(deletes))?;
    let kinds = TableKinds::decode(catalog_records(&**engine)?)
        .map_err(|error| EngineError::Damaged(error.to_string()))?;
    let mut groups = BTreeMap::new();
    for table in &restored.catalog.tables {
        let (kind, protocol) = (kinds.of(table), restored.protocols.of(table));
        for (index, partition) in table.all_partitions().enumerate() {
            let (group, voters) = (partition.group, partition.nodes.clone());
            let state = match position_of(group) {
                _ if !voters.contains(&node) => continue,
                Some(position) => Ok(position),
                // The reconciler creates the missing target of a split.
                None if index == table.partitions.len() => continue,
                None => Err(RestoredCatalog::first_command(table, index)),
            };
            groups.insert(group, RestoredGroup { group, kind, protocol, voters, state });
        }
    }
    Ok(groups)
}

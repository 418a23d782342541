//! The stored progress of a resharding, and the part that each shard has in it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_sql::{Catalog, Distribution, ForeignKey, Schema, ShardId, Table};

use super::Alteration;
use super::key::Cursor;
use super::step::Phase;
use super::triggers::Trigger;
use crate::binlog::Checkpoint;
use crate::error::JobError;
use crate::programs::check_programs;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Reshard {
    pub phase: Phase,
    /// Parents before their children, as far as cycles allow.
    pub moves: Vec<Move>,
    /// The keys whose child or parent moves.
    #[serde(default)]
    pub foreign_keys: Vec<ForeignKey>,
    /// The tables that stay, but are connected to a moving one by foreign keys. They are paused too.
    #[serde(default)]
    pub related: Vec<String>,
    /// For each source. Valid together with the cursors in `moves`.
    pub checkpoints: BTreeMap<ShardId, Checkpoint>,
    /// The `server_id` in whose binlog each checkpoint is.
    #[serde(default)]
    pub server_ids: BTreeMap<ShardId, u64>,
    pub rows_done: u64,
    pub rows_total: u64,
    /// The wall clock at the start of the current pause.
    pub paused_at_ms: Option<u64>,
    pub pause_ms: Option<u64>,
    /// How an old table differed from its copy at the switch. The old tables are then kept.
    pub difference: Option<String>,
    /// The old rules of the requested tables and their followers. Unlike `moves`, they outlast the job's end.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_rules: BTreeMap<String, Distribution>,
    /// A migration means to split the tables again after its statement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_temporary: bool,
}

impl Reshard {
    /// The moves of the tables that exist.
    pub fn existing(&self) -> impl Iterator<Item = &Move> {
        self.moves.iter().filter(|table| table.schema.is_some())
    }

    pub fn find(&self, name: &str) -> Option<&Move> {
        self.moves.iter().find(|table| table.name == name)
    }

    /// All tables that the switch pauses.
    pub fn tables(&self) -> Vec<String> {
        self.moves.iter().map(|table| &table.name).chain(&self.related).cloned().collect()
    }

    /// Every shard that has or gets one of the tables.
    pub fn shards(&self) -> Vec<ShardId> {
        distinct(self.moves.iter().flat_map(Move::shards))
    }

    pub fn sources(&self) -> Vec<ShardId> {
        distinct(self.existing().flat_map(Move::sources))
    }

    pub fn old_holders(&self) -> Vec<ShardId> {
        distinct(self.existing().flat_map(Move::old_holders))
    }

    pub fn new_holders(&self) -> Vec<ShardId> {
        distinct(self.existing().flat_map(Move::new_holders))
    }

    /// Fails if one of the catalog's programs would stop working.
    pub fn check_programs(&self, catalog: &Catalog) -> Result<(), JobError> {
        self.moves.iter().try_for_each(|table| {
            check_programs(catalog, &table.name, &table.to, table.new_schema())
        })
    }

    pub fn end_pause(&mut self, now_ms: u64) {
        let length_ms = self.paused_at_ms.take().map(|start_ms| now_ms.saturating_sub(start_ms));
        self.pause_ms = self.pause_ms.max(length_ms);
    }
}

/// One table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Move {
    pub name: String,
    /// Known once the job is prepared, like `schema`.
    pub from: Distribution,
    pub to: Distribution,
    /// `None` if the table does not exist.
    pub schema: Option<Schema>,
    pub copied: Cursor,
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// For an `ALTER TABLE`. `schema` is then the definition that it was planned for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alteration: Option<Alteration>,
    /// Each row stays on its shard. The rule would separate those whose key is NULL from their followers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_place: bool,
}

impl Move {
    pub fn new(name: String, to: Distribution) -> Move {
        Move {
            name,
            from: Distribution::Unsharded,
            to,
            schema: None,
            copied: Cursor::Start,
            triggers: Vec::new(),
            alteration: None,
            is_in_place: false,
        }
    }

    /// The definition after the switch.
    pub fn new_schema(&self) -> Option<&Schema> {
        self.alteration.as_ref().map(|alteration| &alteration.schema).or(self.schema.as_ref())
    }

    /// The shards that together have each row once.
    pub fn sources(&self) -> Vec<ShardId> {
        let mut shards = self.from.shards();
        if matches!(self.from, Distribution::Copied(_)) {
            shards.truncate(1);
        }
        shards
    }

    /// The shards that have the table now. The primary has it even if it has none of its rows.
    pub fn old_holders(&self) -> Vec<ShardId> {
        distinct(self.from.shards().into_iter().chain([ShardId::PRIMARY]))
    }

    pub fn new_holders(&self) -> Vec<ShardId> {
        distinct(self.to.shards().into_iter().chain([ShardId::PRIMARY]))
    }

    pub fn shards(&self) -> Vec<ShardId> {
        distinct(self.old_holders().into_iter().chain(self.to.shards()))
    }
}

/// The table's entry, which is added if necessary: routers track and pause only tables that have one.
pub fn enter<'a>(catalog: &'a mut Catalog, name: &str) -> &'a mut Table {
    let distribution = Distribution::Unsharded;
    let table =
        Table { distribution, schema: None, moved_at: 0, was_dropped: false, is_paused: false };
    catalog.tables.entry(name.to_owned()).or_insert(table)
}

/// Ends the tables' pause, and removes the entries that only `enter` needed.
pub fn release(catalog: &mut Catalog, names: &[String]) {
    for name in names {
        let table = enter(catalog, name);
        table.is_paused = false;
        if table.distribution == Distribution::Unsharded && table.moved_at == 0 {
            catalog.tables.remove(name);
        }
    }
}

fn distinct(shards: impl Iterator<Item = ShardId>) -> Vec<ShardId> {
    Vec::from_iter(BTreeSet::from_iter(shards))
}

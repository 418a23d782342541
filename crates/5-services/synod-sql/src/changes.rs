//! Which tables a commit has changed, and how a statement reads them. Together they tell whether a commit
//! that overlaps a statement can affect its result.

use std::ops::BitOr;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::syntax::Body;
use crate::{Catalog, Distribution, ShardId, Statement};

/// Two sets of tables, as [`Statement::table_bits`] gives them. Tables may share a bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Changes {
    pub written: u64,
    /// Those with a deletion on one shard and an insertion on another.
    pub moved: u64,
}

impl Changes {
    /// No table.
    pub const NONE: Self = Changes { written: 0, moved: 0 };
    /// What a commit may have done if nothing is known about it.
    pub const ALL: Self = Changes { written: u64::MAX, moved: u64::MAX };

    /// The set that has the table with this name.
    pub fn bit(table: &[u8]) -> u64 {
        1 << (xxh3_64(&table.to_ascii_lowercase()) % 64)
    }

    /// The set that has these tables.
    pub(crate) fn bits(tables: Vec<&str>) -> u64 {
        tables.into_iter().map(|name| Changes::bit(name.as_bytes())).fold(0, BitOr::bitor)
    }

    /// Any change of these tables.
    pub fn writes(tables: u64) -> Self {
        Changes { written: tables, moved: 0 }
    }

    /// A move of one of their rows.
    pub fn moves(tables: u64) -> Self {
        Changes { written: 0, moved: tables }
    }

    /// Whether they have a change in common.
    pub fn intersects(self, other: Self) -> bool {
        self.without(other) != self
    }

    /// The changes that `other` does not have.
    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Changes { written: self.written & !other.written, moved: self.moved & !other.moved }
    }
}

impl BitOr for Changes {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Changes { written: self.written | other.written, moved: self.moved | other.moved }
    }
}

impl Catalog {
    /// The bits of all copied tables.
    pub fn copied_bits(&self) -> u64 {
        let copied = (self.tables.iter())
            .filter(|(_, table)| matches!(table.distribution, Distribution::Copied(_)));
        copied.fold(0, |bits, (name, _)| bits | Changes::bit(name.as_bytes()))
    }

    /// The tables, and all those to which their changes may cascade.
    pub(crate) fn with_cascades<'c>(&'c self, mut tables: Vec<&'c str>) -> Vec<&'c str> {
        let mut at = 0;
        while let Some(&parent) = tables.get(at) {
            for key in self.references(parent).filter(|key| key.changes_child()) {
                if !tables.contains(&key.child.as_str()) {
                    tables.push(&key.child);
                }
            }
            at += 1;
        }
        tables
    }

    fn bits_with_cascades<'c>(&'c self, mut names: Vec<&'c str>) -> u64 {
        let mut at = 0;
        while let Some(name) = names.get(at) {
            let schema = self.tables.get(*name).and_then(|table| table.schema.as_ref());
            for key in schema.into_iter().flat_map(|schema| &schema.foreign_keys) {
                if key.changes_child() && !names.contains(&key.parent.as_str()) {
                    names.push(&key.parent);
                }
            }
            at += 1;
        }
        Changes::bits(names)
    }
}

impl Statement {
    /// A bit for each of the catalog's tables that it may touch, and for those whose changes cascade to them.
    pub fn table_bits(&self, catalog: &Catalog) -> u64 {
        catalog.bits_with_cascades(self.tables(catalog))
    }

    /// A bit for each of the catalog's tables that the statement may touch.
    pub fn own_bits(&self, catalog: &Catalog) -> u64 {
        Changes::bits(self.tables(catalog))
    }

    /// A bit for each of the statement's tables, and for those to which their changes may cascade.
    pub fn cascade_bits(&self, catalog: &Catalog) -> u64 {
        Changes::bits(catalog.with_cascades(self.tables(catalog)))
    }

    /// A bit for each copied table that the statement names.
    pub fn copied_bits(&self, catalog: &Catalog) -> u64 {
        let mut names = self.tables(catalog);
        names.retain(|name| matches!(catalog.distribution(name), Distribution::Copied(_)));
        catalog.bits_with_cascades(names)
    }

    /// The changes that affect its tables that follow a parent: moves in them and their ancestors, and writes
    /// to any of these, also by a cascade.
    pub fn follower_changes(&self, catalog: &Catalog) -> Changes {
        let mut family = Vec::new();
        for mut name in self.tables(catalog) {
            let mut rule = catalog.distribution(name);
            while let Some(parent) = rule.parent() {
                family.extend([name, parent.table.as_str()]);
                (name, rule) = (&parent.table, &parent.rule);
            }
        }
        let moved = family.iter().fold(0, |bits, name| bits | Changes::bit(name.as_bytes()));
        Changes { moved, written: catalog.bits_with_cascades(family) }
    }

    /// The primary shard and all that have one of its tables.
    pub fn possible_shards(&self, catalog: &Catalog) -> Vec<ShardId> {
        let mut used = vec![ShardId::PRIMARY];
        for name in self.tables(catalog) {
            used.extend(catalog.tables[name].distribution.shards());
        }
        catalog.shards.keys().copied().filter(|shard| used.contains(shard)).collect()
    }

    /// Whether one of its queries has a locking clause.
    pub fn has_locking_read(&self) -> bool {
        let has =
            |words: &[u8]| self.sql.windows(words.len()).any(|it| it.eq_ignore_ascii_case(words));
        self.features.has_locking_clause
            || !self.is_parsed() && (has(b"for update") || has(b"for share") || has(b"share mode"))
    }

    /// Whether one of its queries or programs may read a table without a locking clause.
    pub fn has_plain_read(&self, catalog: &Catalog) -> bool {
        let may_run_routine = !self.calls.is_empty() || self.features.session.is_program;
        self.has_own_plain_read() || may_run_routine && self.names_program(catalog)
    }

    /// The same without its programs.
    pub fn has_own_plain_read(&self) -> bool {
        self.features.from_count > self.features.locked_from_count
            || !self.is_parsed() && *self.kind() == crate::Kind::Read
    }

    /// Whether it names one of MySQL's system tables. Even a write or a `SET` reads these without locks.
    pub fn reads_system_table(&self, catalog: &Catalog) -> bool {
        let mut databases = self.tables.iter().filter_map(|table| table.database);
        !catalog.is_mariadb()
            && databases.any(|database| {
                let name = database.name(&self.sql);
                ["information_schema", "mysql", "sys"]
                    .iter()
                    .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
            })
    }

    /// A hash of its text without the values.
    pub fn shape(&self) -> u64 {
        self.features.shape
    }

    /// Whether it has `SKIP LOCKED`.
    pub fn skips_locked(&self) -> bool {
        self.features.skips_locked
    }

    /// Whether it names several tables, or one several times.
    pub fn has_several_tables(&self) -> bool {
        self.tables.len() > 1
    }

    /// Whether it is an `INSERT` or a `REPLACE`.
    pub fn inserts_rows(&self) -> bool {
        matches!(self.body, Body::Insert(_))
    }

    /// Whether it is a `DELETE`.
    pub fn deletes_rows(&self) -> bool {
        matches!(&self.body, Body::Change(change) if change.assigned.is_empty())
    }
}

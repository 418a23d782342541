//! Places the rows of a table that follows its parent.
//!
//! A row goes to the target that has its parent, or else to the first. The parent is copied first, and
//! whenever one of its rows is read again, so are the children that are then on another target.

use std::collections::{BTreeMap, BTreeSet};

use synod_sql::{MAX_LOOKUP_KEYS, Parent, ParentShards, ShardId, SqlMode};

use super::cascade::Lookup;
use super::key::PrimaryKey;
use super::record::Move;
use super::{Key, Layout, Reshard};
use crate::error::{JobError, Result};
use crate::limits::BATCH_KEYS;
use crate::link::{Area, Links};

pub struct Following {
    pub parent: Parent,
    /// The column that refers to the parent.
    column: PrimaryKey,
    /// The column that it refers to, if the parent moves too. It stays only while the foreign key is yet to
    /// be added, which then checks the rows.
    parent_column: Option<PrimaryKey>,
    shard_of_orphans: ShardId,
}

impl Following {
    /// `None` unless the table is to follow another, and its rows may change their shards.
    pub fn of(table: &Move, record: &Reshard) -> Result<Option<Self>> {
        let synod_sql::Distribution::Sharded { column, map } = &table.to else { return Ok(None) };
        let Some(parent) = map.parent().filter(|_| !table.is_in_place) else { return Ok(None) };
        let find = |table: &Move, column: &String| {
            let found = table
                .schema
                .as_ref()
                .and_then(|it| PrimaryKey::of_columns(it, [column].into_iter()));
            found.ok_or_else(|| {
                JobError::permanent(format!("`{}` has no usable column `{column}`", table.name))
            })
        };
        Ok(Some(Following {
            column: find(table, column)?,
            parent_column: record
                .find(&parent.table)
                .map(|it| find(it, &parent.column))
                .transpose()?,
            parent: parent.clone(),
            shard_of_orphans: map.shard_of_null(),
        }))
    }

    /// The target for each of these values of the column. No response may be unread.
    pub async fn owners(
        &self,
        values: &[Option<&[u8]>],
        writers: &mut Links,
    ) -> Result<Vec<ShardId>> {
        let literal =
            |value: &Option<&[u8]>| Some(self.column.0[0].literal((*value)?).into_bytes());
        let mut found =
            ParentShards::from_iter(values.iter().filter_map(literal).map(|key| (key, None)));
        for shard in self.parent.rule.shards() {
            let missing = Vec::from_iter(
                found.iter().filter(|(_, at)| at.is_none()).map(|(key, _)| key.clone()),
            );
            let link = writers.get(shard);
            let table =
                link.table_in(self.parent_column.as_ref().map(|_| Area::New), &self.parent.table);
            for keys in missing.chunks(MAX_LOOKUP_KEYS) {
                for row in link
                    .query(self.parent.lookup(table.as_bytes(), keys, SqlMode::default()))
                    .await?
                {
                    let present = Parent::found(row.bytes(0).unwrap_or_default(), keys);
                    found.extend(present.map(|key| (key.clone(), Some(shard))));
                }
            }
        }
        let owner =
            |value| literal(value).and_then(|key| found[&key]).unwrap_or(self.shard_of_orphans);
        Ok(values.iter().map(owner).collect())
    }

    /// The primary keys of the rows of `layout` that are not on the target of their parent, among those whose
    /// parent satisfies `condition`.
    pub async fn misplaced(
        &self,
        layout: &Layout,
        condition: &str,
        writers: &mut Links,
    ) -> Result<BTreeSet<Key>> {
        let (mut values, mut keys) = (BTreeMap::new(), BTreeSet::new());
        let Some(columns) = &self.parent_column else { return Ok(keys) };
        for shard in &layout.targets {
            let lookup = Lookup { table: &self.parent.table, columns, condition };
            let found = lookup.run(writers, &[*shard], Some(Area::New)).await?;
            values.extend(found.into_iter().map(|value| (value, *shard)));
        }
        for shard in &layout.targets {
            let elsewhere = Vec::from_iter(
                values.iter().filter(|(_, at)| *at != shard).map(|(value, _)| value),
            );
            for batch in elsewhere.chunks(BATCH_KEYS) {
                let condition = &self.column.is_one_of(batch.iter().copied());
                let lookup = Lookup { table: &layout.name, columns: &layout.key, condition };
                keys.extend(lookup.run(writers, &[*shard], Some(Area::New)).await?);
            }
        }
        Ok(keys)
    }
}

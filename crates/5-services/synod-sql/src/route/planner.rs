//! Chooses the kind of plan, and routes what runs on one shard.

use std::borrow::Cow;
use std::fmt::Display;

use synod_mysql_wire::{SqlError, code};

use super::placement::Placement;
use crate::catalog::same_name;
use crate::syntax::{Body, Select, Span, TableName};
use crate::{
    Catalog, Context, Distribution, Gather, Kind, Plan, Query, Schema, ShardId, Statement,
};

pub type Result<T> = std::result::Result<T, SqlError>;

pub fn refuse<T>(reason: impl Display) -> Result<T> {
    Err(SqlError::refused(reason))
}

/// A statement with its context. Plans borrow only from the statement.
#[derive(Clone, Copy)]
pub struct Planner<'a, 'c> {
    pub(super) statement: &'a Statement,
    pub(super) sql: &'a [u8],
    pub(super) context: &'c Context<'c>,
    pub(super) catalog: &'c Catalog,
}

/// A sharded or copied table that exists.
#[derive(Clone, Copy)]
pub struct Distributed<'c> {
    pub name: &'c str,
    pub distribution: &'c Distribution,
    pub schema: &'c Schema,
}

impl<'a, 'c> Planner<'a, 'c> {
    pub fn new(statement: &'a Statement, context: &'c Context<'c>) -> Self {
        Planner { statement, sql: &statement.sql, context, catalog: context.catalog }
    }

    pub fn plan(self) -> Result<Plan<'a>> {
        let temporary = self.statement.features.temporary;
        if let Some((name, _)) = temporary.and_then(|name| self.catalog.find(self.sql, name)) {
            return refuse(format_args!(
                "a temporary table cannot hide `{name}`, which is or was distributed; choose another name"
            ));
        }
        if let Some(plan) = self.programs()? {
            return Ok(plan);
        }
        if let Some(plan) = self.derived_table()? {
            return Ok(plan);
        }
        if let Err(refusal) = self.check_mentions() {
            return self.gather_unparsed().ok_or(refusal);
        }
        let Statement { body, tables, features, .. } = self.statement;
        let mut known = tables.iter().filter_map(|name| self.catalog.find(self.sql, *name));
        let distributed = known.find(|(_, table)| table.is_distributed());
        match (body, distributed) {
            (_, Some(_)) if features.is_staged => Ok(Plan::Gather(Gather {
                reason: "one server must convert a quotient, ENUM or JSON value".into(),
                whole_tables: Vec::new(),
            })),
            _ if features.is_staged => Ok(self.on_primary()),
            (Body::Select(select), _) if !self.statement.can_be_gathered() => self.fetch(select),
            (Body::Select(select), Some(_)) => {
                self.select(select).or_else(|error| Gather::instead_of(error).map(Plan::Gather))
            }
            (Body::Insert(insert), Some(_)) => self.write(|| self.insert(insert)),
            (Body::Change(change), Some(_)) => self.write(|| self.change(change)),
            (Body::Undistributed(reason), _)
                if self.catalog.tables.values().any(|table| table.is_distributed()) =>
            {
                refuse(reason)
            }
            (_, Some((name, _))) if features.session.pins_connection => refuse(format_args!(
                "user variables, named locks and sequences exist only on the primary shard, and `{name}` \
                 is distributed; pass their values from the client"
            )),
            (Body::Database, _) => Ok(Plan::Broadcast(
                self.on_each(&Vec::from_iter(self.catalog.shards.keys().copied())),
            )),
            (Body::Definition(definition), _) => self.definition(definition),
            (Body::TableList(list), _) => self.table_list(list),
            (Body::Select(_), None) if tables.is_empty() && !features.session.pins_connection => {
                Ok(self.any_of(&self.catalog.shards.keys().copied().collect::<Vec<_>>()))
            }
            _ => Ok(self.on_primary()),
        }
    }

    pub fn prepare_on(self) -> Vec<Query<'a>> {
        let Statement { body, tables, .. } = self.statement;
        let is_routed = matches!(body, Body::Select(_) | Body::Insert(_) | Body::Change(_));
        let others = self.catalog.shards.keys().copied().filter(|shard| {
            is_routed
                && *shard != ShardId::PRIMARY
                && tables.iter().all(|name| self.exists_on(*name, *shard))
        });
        [ShardId::PRIMARY].into_iter().chain(others).map(|shard| self.whole(shard)).collect()
    }

    fn check_mentions(self) -> Result<()> {
        let names = self.statement.mentions.iter();
        let mut tables = names.filter_map(|name| self.catalog.entry(&name.name(self.sql)));
        let Some((name, _)) = tables.find(|(_, table)| table.is_distributed()) else {
            return Ok(());
        };
        match (&self.statement.body, &self.statement.kind) {
            (Body::Unparsed(near), Kind::Read | Kind::Write) => refuse(format_args!(
                "it names the distributed table `{name}`, and its syntax near '{:.40}' is invalid, too \
                 deeply nested or unsupported for such tables; use plain SELECT, INSERT, UPDATE or DELETE",
                String::from_utf8_lossy(&self.sql[near.start as usize..])
            )),
            _ => refuse(format_args!(
                "`{name}` is distributed, so this statement would see only a part of it; do without, or \
                 `synod sql unshard {name}`"
            )),
        }
    }

    fn gather_unparsed(self) -> Option<Plan<'a>> {
        let (Body::Unparsed(near), Kind::Read) = (&self.statement.body, &self.statement.kind)
        else {
            return None;
        };
        // A checksum depends on how the rows are stored.
        self.statement.mentions.first().filter(|word| !self.is_named(**word, "checksum"))?;
        let rest = self.excerpt(Span::new(near.start, self.sql.len() as u32));
        Some(Plan::Gather(Gather {
            reason: format!("the router does not know the syntax near '{rest}'"),
            whole_tables: self
                .statement
                .tables(self.catalog)
                .into_iter()
                .map(String::from)
                .collect(),
        }))
    }

    fn select(self, select: &'a Select) -> Result<Plan<'a>> {
        if let Some(shard) = self.point_shard(select) {
            return Ok(Plan::Single(self.whole(shard)));
        }
        let (placement, scope) = Placement::of(self, select)?;
        let is_pinned = self.statement.features.session.pins_connection;
        match &placement.sufficient_shards()[..] {
            [ShardId::PRIMARY, ..] if is_pinned => Ok(self.on_primary()),
            _ if is_pinned => {
                refuse("user variables, named locks and sequences exist only on the primary shard")
            }
            [] if self.statement.reads_no_rows(self.catalog) => {
                Ok(self.any_of(placement.split(&scope)?.1))
            }
            [] if self.statement.kind == Kind::Read => self.scatter(select, &placement, &scope),
            [] => refuse("a subquery of SET or DO needs several shards"),
            shards => Ok(self.any_of(shards)),
        }
    }

    fn any_of(self, shards: &[ShardId]) -> Plan<'a> {
        match shards {
            [] => self.on_primary(),
            [_, _, ..] if !self.statement.features.needs_first_shard => {
                Plan::AnyOf(self.on_each(shards))
            }
            [first, ..] => Plan::Single(self.whole(*first)),
        }
    }

    pub(super) fn on_primary(self) -> Plan<'a> {
        Plan::Single(self.whole(ShardId::PRIMARY))
    }

    pub(super) fn on_each(self, shards: &[ShardId]) -> Vec<Query<'a>> {
        shards.iter().map(|shard| self.whole(*shard)).collect()
    }

    pub(super) fn exists_on(self, name: TableName, shard: ShardId) -> bool {
        let table = self.catalog.find(self.sql, name);
        shard == ShardId::PRIMARY
            || table.is_some_and(|(_, table)| table.distribution.shards().contains(&shard))
    }

    pub(super) fn distributed(self, name: TableName) -> Result<Option<Distributed<'c>>> {
        let found = self.catalog.find(self.sql, name).filter(|(_, table)| table.is_distributed());
        let Some((name, table)) = found else { return Ok(None) };
        let Some(schema) = &table.schema else {
            let message = format!("Table '{}.{name}' doesn't exist", self.catalog.database());
            return Err(SqlError::new(code::NO_SUCH_TABLE, message));
        };
        Ok(Some(Distributed { name, distribution: &table.distribution, schema }))
    }

    /// An identifier without its quotes.
    pub(super) fn string(self, span: Span) -> String {
        self.statement.mode.decode(&span.name(self.sql)).into_owned()
    }

    /// The same as bytes, which a client that writes UTF-8 already has.
    pub(super) fn name(self, span: Span) -> Cow<'a, [u8]> {
        match span.name(self.sql) {
            name if self.statement.mode.character_set.is_none() || name.is_ascii() => name,
            _ => self.string(span).into_bytes().into(),
        }
    }

    pub(super) fn is_named(self, span: Span, name: &str) -> bool {
        same_name(&self.name(span), name.as_bytes())
    }

    pub(super) fn same_column(self, a: Span, b: Span) -> bool {
        same_name(&self.name(a), &self.name(b))
    }

    pub(super) fn same_table(self, a: Span, b: Span) -> bool {
        self.catalog.same_table(&a.name(self.sql), &b.name(self.sql))
    }

    /// The start of a piece of the statement, for messages.
    pub(super) fn excerpt(self, span: Span) -> String {
        format!("{:.60}", String::from_utf8_lossy(span.of(self.sql)))
    }
}

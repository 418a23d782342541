//! Sends DDL and maintenance statements to the shards that have their tables.

use std::collections::BTreeMap;

use synod_mysql_wire::SqlError;

use super::Planner;
use super::planner::{Result, refuse};
use super::rewrite::Fragment;
use crate::syntax::{Action, Definition, Span, TableList, TableName};
use crate::{Ddl, Kind, Plan, Query, ShardId};

impl<'a> Planner<'a, '_> {
    pub(super) fn definition(self, definition: &Definition) -> Result<Plan<'a>> {
        let rename = self.rename(definition.table, definition.new_name, &[])?;
        let found = self.catalog.find(self.sql, definition.table);
        if found.is_none_or(|(_, table)| !table.is_distributed()) {
            self.check_unsplit_child(definition)?;
        }
        let Some((name, table)) = found else {
            return Ok(self.on_primary());
        };
        let shards =
            self.catalog.shards.keys().filter(|shard| self.exists_on(definition.table, **shard));
        let queries = shards.map(|shard| self.whole(*shard)).collect();
        if matches!(&definition.tokens[..], [_, keys] if keys.is(self.sql, "keys")) {
            return Ok(Plan::Broadcast(queries));
        }
        let parents =
            definition.parents.iter().filter_map(|name| self.catalog.find(self.sql, *name));
        let mut ddl = Ddl {
            tables: vec![name.into()],
            statements: self.owned(queries)?,
            is_truncate: definition.action == Action::Truncate,
            may_copy: definition.action == Action::Alter
                && !definition.tokens.iter().any(|token| token.is(self.sql, "partition")),
            names_algorithm: definition.tokens.windows(2).any(|pair| {
                let is_any = |at: usize, words: &str| {
                    words.split(' ').any(|word| pair[at].is(self.sql, word))
                };
                is_any(0, "lock")
                    || is_any(0, "algorithm") && is_any(1, "= default instant nocopy inplace copy")
            }),
            renames: Vec::from_iter(rename),
            related: parents.map(|(name, _)| name.to_owned()).chain(self.related(name)).collect(),
            ..Ddl::default()
        };
        if table.is_distributed() {
            self.add_trial(definition, &mut ddl)?;
        }
        Ok(Plan::Ddl(ddl))
    }

    /// Fills in what it takes to try the statement on an empty copy, and to judge the result.
    pub(super) fn add_trial(self, definition: &Definition, ddl: &mut Ddl) -> Result<()> {
        ddl.is_create = definition.action == Action::Create;
        ddl.is_strict = self.context.mode.is_strict;
        if definition.action != Action::Truncate {
            let (TableName { database, name }, mut start) = (definition.table, 0);
            if self.statement.features.table_source.is_some() {
                let head = Fragment::of(Span::new(0, database.unwrap_or(name).start));
                ddl.derived_head = Some(self.render(&head, ShardId::PRIMARY).sql.into_owned());
                start = name.end;
            }
            ddl.trial = Some(self.unqualified(definition, start));
            ddl.columns = self.renamed_columns(definition)?;
        }
        Ok(())
    }

    /// The distributed parents and children of a table.
    fn related(self, name: &str) -> Vec<String> {
        let own = self.catalog.tables.get(name).into_iter().flat_map(|table| &table.schema);
        let parents = own.flat_map(|schema| &schema.foreign_keys).map(|key| &key.parent);
        let names = parents.chain(self.catalog.references(name).map(|key| &key.child));
        names
            .filter(|name| {
                self.catalog.tables.get(*name).is_some_and(|table| table.is_distributed())
            })
            .cloned()
            .collect()
    }

    /// The statement from `start` on, for whichever database is the default.
    fn unqualified(self, definition: &Definition, mut start: u32) -> Vec<u8> {
        let (mut sql, mut tables) = (Fragment::default(), definition.parents.clone());
        tables.extend([definition.table].into_iter().chain(definition.new_name));
        tables.retain(|table| table.name.start >= start && self.catalog.is_local(self.sql, *table));
        tables.sort_by_key(|table| table.name);
        for table in tables {
            sql.clauses(start, table.database.unwrap_or(table.name).start).text(" ");
            start = table.name.start;
        }
        self.render(sql.clauses(start, self.sql.len() as u32), ShardId::PRIMARY).sql.into_owned()
    }

    pub(super) fn table_list(self, list: &TableList) -> Result<Plan<'a>> {
        let (mut tables, mut renames) = (Vec::<String>::new(), Vec::new());
        let origins = self.first_entries(list);
        for (index, entry) in list.entries.iter().enumerate() {
            let table = list.entries[origins[index]].table;
            if !origins[index + 1..].contains(&origins[index]) {
                renames.extend(self.rename(table, entry.new_name, &tables)?);
            }
            if origins[index] == index {
                tables.extend(self.catalog.find(self.sql, table).map(|(name, _)| name.to_owned()));
            }
        }
        if tables.is_empty() && self.statement.kind != Kind::LockTables {
            return Ok(self.on_primary());
        }
        let implied = self.implied_locks(list)?;
        let queries = self.catalog.shards.keys().filter_map(|&shard| {
            let entries = (list.entries.iter().zip(&origins))
                .filter(|(_, origin)| self.exists_on(list.entries[**origin].table, shard))
                .map(|(entry, _)| entry);
            entries.clone().next()?;
            let kept = entries.filter(|entry| !implied.replaces(entry));
            let all =
                kept.map(|entry| Fragment::of(entry.span)).chain(implied.on(self.catalog, shard));
            let mut sql = Fragment::of(Span::new(0, list.span.start));
            sql.text(" ").append(&Fragment::join(all, ", "));
            Some(self.render(sql.text(" ").clauses(list.span.end, self.sql.len() as u32), shard))
        });
        if !list.is_ddl {
            return Ok(Plan::Broadcast(queries.collect()));
        }
        let statements = self.owned(queries.collect())?;
        let related = tables.iter().flat_map(|name| self.related(name)).collect();
        let is_swap = origins.iter().enumerate().any(|(index, origin)| index != *origin);
        Ok(Plan::Ddl(Ddl { tables, statements, renames, related, is_swap, ..Ddl::default() }))
    }

    /// For each entry, the position of the first one for the same table, which may have had another name.
    pub(super) fn first_entries(self, list: &TableList) -> Vec<usize> {
        let (mut origins, mut renamed) = (Vec::new(), BTreeMap::<String, usize>::new());
        for (index, entry) in list.entries.iter().enumerate() {
            let old = self.catalog_name(entry.table);
            let origin = old.and_then(|name| renamed.remove(&name)).unwrap_or(index);
            let new = entry.new_name.and_then(|new| self.catalog_name(new));
            renamed.extend(new.map(|name| (name, origin)));
            origins.push(origin);
        }
        origins
    }

    /// `earlier` are the tables that the same statement has renamed before.
    fn rename(
        self,
        old: TableName,
        new: Option<TableName>,
        earlier: &[String],
    ) -> Result<Option<(String, String)>> {
        let Some(new) = new else { return Ok(None) };
        let own = self.catalog.find(self.sql, old);
        if let Some((name, table)) = self.catalog.find(self.sql, new)
            && table.is_distributed()
            && own.is_none_or(|(own, _)| own != name)
            && !earlier.iter().any(|vacated| vacated == name)
        {
            if table.schema.is_some() {
                let message = format!("Table '{name}' already exists");
                return Err(SqlError { code: TABLE_EXISTS, state: *b"42S01", message });
            }
            // The session has moved the table, or removed the rule, if it could.
            if own.is_none_or(|(_, own)| !own.is_distributed()) {
                return refuse(format_args!(
                    "the name `{name}` has its own distribution; run `synod sql unshard {name}` first"
                ));
            }
        }
        match (own, self.catalog_name(new)) {
            (Some((name, _)), None) => refuse(format_args!(
                "a distributed table cannot leave its database; run `synod sql unshard {name}` first"
            )),
            (own, new) => Ok(own.map(|(name, _)| name.to_owned()).zip(new)),
        }
    }

    fn owned(self, queries: Vec<Query<'_>>) -> Result<Vec<(ShardId, Vec<u8>)>> {
        if self.statement.parameter_count > 0 {
            return refuse("DDL of distributed tables takes no parameters; use literals");
        }
        Ok(queries.into_iter().map(|query| (query.shard, query.sql.into_owned())).collect())
    }
}

const TABLE_EXISTS: u16 = 1050;

//! Sends DDL and maintenance statements to the shards that have their tables.

use super::Planner;
use super::planner::{Result, refuse};
use super::rewrite::Fragment;
use crate::syntax::{Action, Definition, Span, TableList, TableName};
use crate::{Ddl, Kind, Plan, Query, ShardId};

impl<'a> Planner<'a, '_> {
    pub(super) fn definition(self, definition: &Definition) -> Result<Plan<'a>> {
        let rename = self.rename(definition.table, definition.new_name)?;
        let Some((name, table)) = self.catalog.find(self.sql, definition.table) else {
            return Ok(self.on_primary());
        };
        let shards =
            self.catalog.shards.keys().filter(|shard| self.exists_on(definition.table, **shard));
        let queries = shards.map(|shard| self.whole(*shard)).collect();
        if matches!(&definition.tokens[..], [_, keys] if keys.is(self.sql, "keys")) {
            return Ok(Plan::Broadcast(queries));
        }
        if table.is_distributed() {
            self.check_definition(definition, table)?;
        }
        let is_truncate = definition.action == Action::Truncate;
        let trial = (table.is_distributed() && !is_truncate).then(|| self.unqualified(definition));
        let (tables, renames) = (vec![name.into()], Vec::from_iter(rename));
        Ok(Plan::Ddl(Ddl { tables, statements: self.owned(queries)?, is_truncate, renames, trial }))
    }

    /// The statement for whichever database is the default.
    fn unqualified(self, definition: &Definition) -> Vec<u8> {
        let (mut sql, mut start) = (Fragment::default(), 0);
        for table in [definition.table].into_iter().chain(definition.new_name) {
            sql.clauses(start, table.database.unwrap_or(table.name).start).text(" ");
            start = table.name.start;
        }
        self.render(sql.clauses(start, self.sql.len() as u32), ShardId::PRIMARY).sql.into_owned()
    }

    pub(super) fn table_list(self, list: &TableList) -> Result<Plan<'a>> {
        let (mut tables, mut renames) = (Vec::new(), Vec::<(String, String)>::new());
        for entry in &list.entries {
            if renames.iter().any(|(_, new)| self.is_named(entry.table.name, new)) {
                return refuse("it renames a distributed table twice; use two statements");
            }
            renames.extend(self.rename(entry.table, entry.new_name)?);
            tables
                .extend(self.catalog.find(self.sql, entry.table).map(|(name, _)| name.to_owned()));
        }
        if tables.is_empty() && self.statement.kind != Kind::LockTables {
            return Ok(self.on_primary());
        }
        let queries = self.catalog.shards.keys().filter_map(|&shard| {
            let entries = list.entries.iter().filter(|entry| self.exists_on(entry.table, shard));
            entries.clone().next()?;
            let mut sql = Fragment::of(Span::new(0, list.span.start));
            sql.text(" ")
                .append(&Fragment::join(entries.map(|entry| Fragment::of(entry.span)), ", "));
            Some(self.render(sql.text(" ").clauses(list.span.end, self.sql.len() as u32), shard))
        });
        if !list.is_ddl {
            return Ok(Plan::Broadcast(queries.collect()));
        }
        let statements = self.owned(queries.collect())?;
        Ok(Plan::Ddl(Ddl { tables, statements, is_truncate: false, renames, trial: None }))
    }

    fn rename(self, old: TableName, new: Option<TableName>) -> Result<Option<(String, String)>> {
        let Some(new) = new else { return Ok(None) };
        match (self.catalog.find(self.sql, old), self.catalog.find(self.sql, new)) {
            (_, Some((name, table))) if table.is_distributed() => refuse(format_args!(
                "the name `{name}` has its own distribution; run `synod sql unshard {name}` first"
            )),
            (Some((name, _)), _) if !self.catalog.is_local(self.sql, new) => refuse(format_args!(
                "a distributed table cannot leave its database; run `synod sql unshard {name}` first"
            )),
            (old, _) => Ok(old.map(|(name, _)| (name.to_owned(), new.name.string(self.sql)))),
        }
    }

    fn owned(self, queries: Vec<Query<'_>>) -> Result<Vec<(ShardId, Vec<u8>)>> {
        if self.statement.parameter_count > 0 {
            return refuse("DDL of distributed tables takes no parameters; use literals");
        }
        Ok(queries.into_iter().map(|query| (query.shard, query.sql.into_owned())).collect())
    }
}

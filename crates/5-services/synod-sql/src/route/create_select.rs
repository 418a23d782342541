//! Divides `CREATE TABLE ... SELECT` into an empty table and an `INSERT ... SELECT`.
//!
//! The primary shard has the definition of every table, so it can derive the columns.

use super::Planner;
use super::planner::{Result, refuse};
use super::rewrite::Fragment;
use crate::syntax::{Body, Span, TableName, TableSource};
use crate::{Catalog, Plan, ShardId, Statement};

/// The steps of a `CREATE TABLE ... SELECT`. All but `drop` take the statement's parameters.
#[derive(Debug)]
pub struct CreateSelect {
    /// Fails if the table exists.
    pub create: Statement,
    /// `IF NOT EXISTS`.
    pub may_exist: bool,
    /// Returns the query's columns, and no rows.
    pub columns: Statement,
    /// Undoes `create`.
    pub drop: Vec<u8>,
    /// `OR REPLACE`.
    pub replaces: bool,
    /// The new table, if it can be filled under another name and then renamed.
    pub table: Option<String>,
    /// Of the table's name in the client's statement.
    name: Span,
    /// What precedes and follows the list of columns.
    insert: [Vec<u8>; 2],
}

impl CreateSelect {
    /// The client's statement for a table of another name.
    pub fn renamed(
        &self,
        original: &Statement,
        name: &str,
        catalog: &Catalog,
    ) -> Result<Statement> {
        let (sql, name) = (original.sql(), original.mode.quote_name(name));
        let parts = [&sql[..self.name.start as usize], &name[..], &sql[self.name.end as usize..]];
        Ok(Statement::parse(&parts.concat(), catalog, original.mode)?.0)
    }

    /// The statement that fills the columns with these names.
    pub fn insert(&self, names: &[&[u8]], catalog: &Catalog) -> Result<Statement> {
        let escaped =
            |name: &&[u8]| Vec::from_iter(name.split(|byte| *byte == b'`')).join(&b"``"[..]);
        let list = Vec::from_iter(names.iter().map(escaped)).join(&b"`, `"[..]);
        let sql = [&self.insert[0][..], b" (`", &list, b"`) ", &self.insert[1]].concat();
        Ok(Statement::parse(&sql, catalog, self.create.mode)?.0)
    }
}

impl<'a> Planner<'a, '_> {
    /// `None` unless it creates a table from others, and needs more than the usual plan.
    pub(super) fn derived_table(self) -> Result<Option<Plan<'a>>> {
        let (statement, catalog) = (self.statement, self.catalog);
        let Some(source) = statement.features.table_source else { return Ok(None) };
        let TableSource::Query { table, replaces, may_exist, verb, start } = source else {
            return match &statement.body {
                Body::Definition(definition) => self.definition(definition).map(Some),
                _ => Ok(statement.features.temporary.map(|_| self.on_primary())),
            };
        };
        if !statement.tables(catalog).iter().any(|name| catalog.tables[*name].is_distributed()) {
            return Ok(None);
        }
        let is_target = |name: &Span| name.start >= start && self.same_table(*name, table.name);
        if replaces && statement.mentions.iter().any(is_target) {
            return refuse(
                "it would replace a table that it reads; create another one, and rename it",
            );
        }
        let text = |sql: &Fragment| self.render(sql, ShardId::PRIMARY).sql.into_owned();
        let parse =
            |sql: &Fragment| Statement::parse(&text(sql), catalog, statement.mode).map(|it| it.0);
        let name = Span::new(table.database.unwrap_or(table.name).start, table.name.end);
        let whole = Statement::parse(&self.sql[start as usize..], catalog, statement.mode).ok();
        let query = Fragment::of(match whole.and_then(|(query, _)| without_parentheses(query)) {
            Some(inner) => Span::new(start + inner.start, start + inner.end),
            None => Span::new(start, self.sql.len() as u32),
        });
        let empty = query.within(" SELECT * FROM ($\n) AS _synod_query LIMIT 0");
        let is_hidden = |query: Statement| {
            let target = table.name.name(self.sql);
            query.tables.iter().any(|it| catalog.same_table(&it.name.name(&query.sql), &target))
        };
        if statement.features.temporary.is_some() && is_hidden(parse(&empty)?) {
            return refuse(
                "the temporary table would hide a table that it reads; give it another name",
            );
        }
        let object =
            if statement.features.temporary.is_some() { "TEMPORARY TABLE " } else { "TABLE " };

        let mut create = Fragment::new(if replaces { "CREATE OR REPLACE " } else { "CREATE " });
        let head = text(create.text(object).clauses(name.start, start));
        // In a derived table, MariaDB forgets the default of a former `AUTO_INCREMENT` column.
        let direct = parse(&query).ok().filter(|_| catalog.is_mariadb()).and_then(without_rows);
        let sql = [head, direct.unwrap_or_else(|| text(&empty))].join(&b' ');
        let mut create = Statement::parse(&sql, catalog, statement.mode)?.0;
        create.features.table_source = Some(TableSource::Columns);
        let mut columns = Statement { body: Body::Primary, mentions: Vec::new(), ..parse(&empty)? };
        columns.features.session.pins_connection = false;
        // A foreign key may refer to the table's name, or have the name of a key of the replaced table.
        let needs_name = |parent: &TableName| replaces || self.same_table(parent.name, table.name);
        let can_rename = match &statement.body {
            Body::Definition(definition) => !definition.parents.iter().any(needs_name),
            _ => statement.features.temporary.is_none(),
        };
        Ok(Some(Plan::CreateSelect(Box::new(CreateSelect {
            create,
            may_exist,
            replaces,
            table: self.catalog_name(table).filter(|_| can_rename),
            name: table.name,
            columns,
            drop: text(Fragment::new("DROP ").text(object).expr(name)),
            insert: [text(Fragment::new(verb).text(" INTO ").expr(name)), text(&query)],
        }))))
    }
}

/// The query with `LIMIT 0` and all its parameters, if it has a place for that.
fn without_rows(query: Statement) -> Option<Vec<u8>> {
    let (Body::Select(select), sql) = (&query.body, query.sql()) else { return None };
    let (with, body) = sql[..select.locking.start as usize].split_at(select.with_end as usize);
    // MariaDB makes a derived table of a query in parentheses that has only an offset.
    Some(match select.offset.is_some() && select.limit.is_none() {
        true => [with, body, b" FETCH FIRST 0 ROWS ONLY"].concat(),
        false => [with, b"(", body, b"\n) LIMIT 0"].concat(),
    })
}

/// MariaDB accepts parentheses around a query with `WITH` only in `CREATE TABLE`.
fn without_parentheses(query: Statement) -> Option<Span> {
    let Body::Select(select) = &query.body else { return None };
    let inner = select.unwrapped();
    let is_bare = select.with.is_empty() && select.order.is_empty() && select.limit.is_none();
    (is_bare && !inner.with.is_empty()).then_some(Span::new(inner.head.start, inner.locking.end))
}

//! Finds the DDL that needs more than its plan: tables may have to move first, or it runs in steps.

use super::Planner;
use super::planner::Result;
use super::rewrite::Fragment;
use crate::syntax::{Body, Definition, Span, TableList, TableName, TableSource, Token};
use crate::{Catalog, Context, Ddl, Plan, ProgramKind, ShardId, Statement};

/// What DDL does to names and definitions.
#[derive(Clone, Debug, Default)]
pub struct Migration {
    /// Each table's name before and after the whole statement.
    pub renames: Vec<(String, String)>,
    /// A new view, whose name has the rule of a dropped table.
    pub view: Option<String>,
    /// The `CREATE` or `ALTER` of one table, with its trial.
    pub ddl: Option<Ddl>,
    /// An `ALTER TABLE` as several statements, between which tables can move. Empty if it has one.
    pub stages: Vec<Vec<u8>>,
    /// If the first stage only drops foreign keys and adds columns: the table, and these columns.
    pub preparation: Option<(String, Vec<String>)>,
    /// The tables that it renames only if they exist, each with the statement that remains without it.
    pub optional: Vec<(String, Option<Vec<u8>>)>,
}

impl Statement {
    /// `None` if it cannot require a table to move.
    pub fn migration(&self, context: &Context<'_>) -> Result<Option<Migration>> {
        let features = &self.features;
        if context.catalog.tables.is_empty()
            || self.parameter_count > 0
            || features.temporary.is_some()
        {
            return Ok(None);
        }
        let planner = Planner::new(self, context);
        if matches!(features.table_source, Some(TableSource::Query { .. })) {
            return match planner.derived_table()? {
                Some(Plan::CreateSelect(steps)) => steps.create.migration(context),
                _ => Ok(None),
            };
        }
        let found = match &self.body {
            Body::Definition(definition) => planner.new_definition(definition)?,
            Body::TableList(list) => planner.new_names(list),
            _ => Migration { view: planner.new_view(), ..Migration::default() },
        };
        let is_relevant = !found.renames.is_empty() || found.view.is_some() || found.ddl.is_some();
        Ok(is_relevant.then_some(found))
    }

    /// Whether it drops or replaces the database that clients see.
    pub fn drops_database(&self) -> bool {
        self.features.drops_database
    }

    /// If it creates the database that clients see: what follows the name.
    pub fn database_options(&self, catalog: &Catalog) -> Option<Vec<u8>> {
        let (options, context) =
            (Fragment::of(self.features.database_options?), Context::new(catalog));
        Some(Planner::new(self, &context).render(&options, ShardId::PRIMARY).sql.into_owned())
    }
}

impl Planner<'_, '_> {
    fn new_definition(self, definition: &Definition) -> Result<Migration> {
        let mut found = Migration::default();
        let Some(name) = self.catalog_name(definition.table) else { return Ok(found) };
        let entry = |table: TableName| self.catalog.find(self.sql, table).map(|(_, it)| it);
        let own = entry(definition.table);
        if let Some(new) = definition.new_name.filter(|new| own.or(entry(*new)).is_some()) {
            found.renames.extend(self.catalog_name(new).map(|new| (name.clone(), new)));
            found.optional.extend(self.skips_missing_tables().then(|| (name.clone(), None)));
        }
        if own.is_some_and(|table| table.is_distributed())
            || self.check_unsplit_child(definition).is_err()
        {
            let mut ddl = Ddl { tables: vec![name.clone()], ..Ddl::default() };
            ddl.renames.extend(definition.new_name.map(|new| (name, self.string(new.name))));
            self.add_trial(definition, &mut ddl)?;
            found.ddl = ddl.trial.is_some().then_some(ddl);
        }
        self.add_stages(definition, &mut found);
        Ok(found)
    }

    /// A table can be split only by a column that it has, and only as its present keys allow.
    /// So the first stage drops keys and adds the columns of new ones. It is undone if the next fails.
    fn add_stages(self, definition: &Definition, found: &mut Migration) {
        let (ddl, mut added) = (found.ddl.as_ref(), Vec::new());
        let clauses = self.alter_clauses(definition);
        let is_key = |clause: &[Token]| clause.iter().any(|token| token.is(self.sql, "foreign"));
        let is_for_key = |name: &Token| {
            let mut keys = clauses.iter().filter(|clause| is_key(clause));
            let mut replaced = ddl.iter().flat_map(|ddl| &ddl.columns);
            keys.any(|key| {
                let list = key.iter().skip_while(|token| !token.is(self.sql, "("));
                list.take_while(|token| !token.is(self.sql, ")"))
                    .any(|token| self.same_column(token.span, name.span))
            }) && !replaced.any(|(old, _)| self.is_named(name.span, old))
        };
        let mut stages: [Vec<Fragment>; 3] = Default::default();
        for clause in &clauses {
            let (Some(first), Some(last)) = (clause.first(), clause.last()) else { continue };
            let name = clause[1..].iter().find(|token| {
                !["column", "if", "not", "exists"].iter().any(|word| token.is(self.sql, word))
            });
            let stage = match is_key(clause) {
                true => usize::from(!first.is(self.sql, "drop")),
                false if definition.new_name.is_some_and(|new| new.name == last.span) => 2,
                false if first.is(self.sql, "add") && name.is_some_and(is_for_key) => {
                    added.extend(name.map(|name| self.string(name.span)));
                    0
                }
                false => 1,
            };
            stages[stage].push(Fragment::of(Span::new(first.span.start, last.span.end)));
        }
        if !stages[0].is_empty() {
            found.preparation = self.catalog_name(definition.table).map(|name| (name, added));
        }
        let stages = Vec::from_iter(stages.into_iter().filter(|clauses| !clauses.is_empty()));
        if stages.len() > 1 {
            let end = definition.table.name.end;
            found.stages = stages.into_iter().map(|list| self.with_list(end, list)).collect();
        }
    }

    fn new_names(self, list: &TableList) -> Migration {
        let mut found = Migration::default();
        if self.statement.tables(self.catalog).is_empty() {
            return found;
        }
        let origins = self.first_entries(list);
        for (index, entry) in list.entries.iter().enumerate() {
            let old = self.catalog_name(list.entries[origins[index]].table);
            let new = entry.new_name.and_then(|new| self.catalog_name(new));
            let Some((old, new)) = old.zip(new) else { continue };
            if origins[index] == index && self.skips_missing_tables() {
                let mut rest = Vec::from_iter(list.entries.iter().map(|it| Fragment::of(it.span)));
                rest.remove(index);
                let rest = (!rest.is_empty()).then(|| self.with_list(list.span.start, rest));
                found.optional.push((old.clone(), rest));
            }
            if !origins[index + 1..].contains(&origins[index]) {
                found.renames.push((old, new));
            }
        }
        found
    }

    /// MySQL has no `IF EXISTS` for a rename.
    fn skips_missing_tables(self) -> bool {
        self.statement.features.may_be_missing && self.catalog.is_mariadb()
    }

    fn new_view(self) -> Option<String> {
        let view = self.statement.changed_programs(self.catalog)?.pop()?;
        let (name, table) = self.catalog.entry(view.name.name.as_bytes())?;
        let is_local = self.catalog.is_database(view.name.database.as_bytes());
        (view.kind == ProgramKind::View && is_local && table.was_dropped && table.is_distributed())
            .then(|| name.to_owned())
    }

    /// The statement up to `end`, and then the list.
    fn with_list(self, end: u32, list: Vec<Fragment>) -> Vec<u8> {
        let mut sql = Fragment::of(Span::new(0, end));
        sql.text(" ").append(&Fragment::join(list, ", "));
        self.render(&sql, ShardId::PRIMARY).sql.into_owned()
    }

    /// The key that the table has or would get in the catalog. `None` in another database.
    pub(super) fn catalog_name(self, table: TableName) -> Option<String> {
        let name = match self.catalog.find(self.sql, table) {
            Some((name, _)) => name.to_owned(),
            None if self.catalog.ignores_table_case => self.string(table.name).to_lowercase(),
            None => self.string(table.name),
        };
        self.catalog.is_local(self.sql, table).then_some(name)
    }
}

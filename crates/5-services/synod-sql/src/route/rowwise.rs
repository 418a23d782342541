//! Plans a write that runs row by row. The statement has literals in place of its parameters.

use std::collections::BTreeMap;

use synod_mysql_wire::code;

use super::Planner;
use super::constant::Constant;
use super::extraction::Extraction;
use super::planner::{Result, refuse};
use crate::rowwise::{Parts, Staging};
use crate::syntax::{Body, Change, Expr, Insert, Op, Relation, Select, Span, TableName};
use crate::{
    Assignments, ColumnSchema, Context, Distribution, Origin, Plan, RowChange, RowInsert,
    RowSource, RowTable, RowWrite, Schema, Sql, Statement, Template,
};

/// The definitions of the tables of [`Statement::undistributed_tables`].
type Schemas = BTreeMap<Sql, Schema>;

impl Statement {
    /// Marks a write that the router has made.
    pub fn set_origin(&mut self, origin: Origin) {
        self.features.origin = origin;
    }

    /// Who made it.
    pub fn origin(&self) -> Origin {
        self.features.origin
    }

    /// The names of the tables whose definitions the catalog lacks.
    pub fn undistributed_tables(&self, context: &Context<'_>) -> Vec<Sql> {
        let planner = Planner::new(self, context);
        let unknown = self
            .tables
            .iter()
            .copied()
            .filter(|name| matches!(planner.distributed(*name), Ok(None)));
        unknown.map(|name| planner.reference(name)).collect()
    }

    /// The details of [`Plan::RowByRow`].
    pub fn plan_rows(&self, context: &Context<'_>, schemas: &Schemas) -> Result<RowWrite> {
        let planner = Planner::new(self, context);
        match &self.body {
            Body::Insert(insert) => {
                Ok(RowWrite::Insert(Box::new(planner.row_insert(insert, schemas)?)))
            }
            Body::Change(change) => {
                let mut changes = Vec::new();
                for (name, alias) in planner.possible_targets(change) {
                    changes.extend(planner.row_change(change, name, alias, schemas)?);
                }
                if changes.is_empty() {
                    return refuse(
                        "it changes a view or a derived table across shards; name the table itself",
                    );
                }
                Ok(RowWrite::Change(changes))
            }
            _ => refuse("a parameter is not valid in its place"),
        }
    }
}

impl<'a: 'c, 'c> Planner<'a, 'c> {
    /// Plans an `INSERT`, `UPDATE` or `DELETE` with `direct`, or row by row if that refuses it.
    pub(super) fn write(self, direct: impl FnOnce() -> Result<Plan<'a>>) -> Result<Plan<'a>> {
        let plan = match self.statement.features.session.pins_connection {
            true => {
                refuse("user variables, named locks and sequences exist only on the primary shard")
            }
            false => direct(),
        };
        match plan {
            Err(error) if error.code == code::NOT_SUPPORTED && !self.has_stored_values() => {
                Ok(Plan::RowByRow)
            }
            plan => plan,
        }
    }

    pub(super) fn has_stored_values(self) -> bool {
        self.statement.features.origin != Origin::Client
    }

    pub(super) fn position_in(self, table: &RowTable, name: Span) -> Result<usize> {
        let position =
            table.schema.columns.iter().position(|column| self.is_named(name, &column.name));
        position.ok_or_else(|| self.unknown_column(name))
    }

    pub(super) fn reference(self, name: TableName) -> Sql {
        self.piece(Span::new(name.database.unwrap_or(name.name).start, name.name.end))
    }

    fn row_table(self, name: TableName, schemas: &Schemas) -> Result<RowTable> {
        let reference = self.reference(name);
        let (name, distribution, schema) = match self.distributed(name)? {
            Some(table) => (table.name.into(), table.distribution.clone(), Some(table.schema)),
            None => (self.string(name.name), Distribution::Unsharded, schemas.get(&reference)),
        };
        Ok(RowTable {
            name,
            distribution,
            schema: schema.cloned().unwrap_or_default(),
            reference,
            mode: self.statement.mode,
        })
    }

    fn other_tables<'t>(self, target: TableName, schemas: &'t Schemas) -> Vec<&'t Schema>
    where
        'c: 't,
    {
        let schema = |name: &TableName| match self.distributed(*name) {
            Ok(Some(table)) => Some(table.schema),
            _ => schemas.get(&self.reference(*name)),
        };
        self.statement
            .tables
            .iter()
            .filter(|it| it.name != target.name)
            .filter_map(schema)
            .collect()
    }

    fn row_insert(self, insert: &Insert, schemas: &Schemas) -> Result<RowInsert> {
        let table = self.row_table(insert.table, schemas)?;
        let columns = match insert.columns.is_empty()
            && (insert.select.is_some() || !insert.values.is_empty())
        {
            true => table.columns(|column| !column.extra.contains("invisible")),
            false => insert
                .columns
                .iter()
                .map(|name| self.position_in(&table, *name))
                .collect::<Result<_>>()?,
        };
        let targets = Vec::from_iter(columns.iter().map(|at| &table.schema.columns[*at]));
        let mut uses = UpsertUses::default();
        for (_, value) in &insert.updates {
            self.find_uses(insert, &table, value, &mut uses)?;
        }
        let sources = self.other_tables(insert.table, schemas);
        let tables = [&sources[..], &[&table.schema]].concat();
        // The assignment that contains an expression.
        let assignment = |span: Span| -> Result<(&Expr, &ColumnSchema)> {
            let (name, value) =
                &insert.updates[insert.updates.partition_point(|(_, it)| it.span.end < span.end)];
            Ok((value, &table.schema.columns[self.position_in(&table, name.name)?]))
        };
        let mut further = Vec::new();
        for expr in &uses.source {
            let (value, column) = assignment(expr.span)?;
            further.push(self.selected_part(expr, value, column, &sources, &table.schema)?);
        }
        let (source, quotients, staging) = match &insert.select {
            Some(select) => {
                let generates_ids =
                    table.schema.columns.iter().any(ColumnSchema::is_auto_increment)
                        && !targets.iter().any(|column| column.is_auto_increment());
                self.source_queries(insert, select, &targets, further, &sources, generates_ids)?
            }
            None => {
                let rows = self.source_rows(insert, &table, &targets, schemas)?;
                (RowSource::Values(rows), Vec::new(), Staging::default())
            }
        };
        let mut places = Vec::from_iter(uses.source.iter().map(|expr| expr.span).zip(0..));
        let upsert_clause =
            self.template(Span::new(insert.content.end, insert.update_list.end), &places);
        places.extend(uses.new_row.iter().map(|(span, at)| (*span, uses.source.len() + at)));
        places.sort_unstable();
        let mut update = self.template(insert.update_list, &places);
        for (part, (span, place)) in places.iter().enumerate().rev() {
            let column = place.checked_sub(uses.source.len()).map(|at| &table.schema.columns[at]);
            let (value, target) = assignment(*span)?;
            if let Some(column) = column.filter(|it| it.has_labels())
                && table.distribution != Distribution::Unsharded
                && self.reads_as_number(*span, value, target, &tables)?
            {
                update.surround(part, column.number_of_label());
            } else if let Some(collation) = column.and_then(|it| it.collation.as_ref())
                && uses.compared.contains(span)
            {
                let character_set = collation.split('_').next().unwrap_or_default();
                update.surround(
                    part,
                    vec![
                        "(CONVERT(".into(),
                        format!(" USING {character_set}) COLLATE {collation})"),
                    ],
                );
            }
        }
        Ok(RowInsert {
            ignores: insert.ignores,
            replaces: insert.replaces,
            uses_last_insert_id: self.statement.features.session.last_insert_id,
            update: (!insert.updates.is_empty()).then_some(update),
            quotients,
            staging,
            returning: self.piece(insert.returning_list),
            table,
            columns,
            source,
            upsert_clause,
        })
    }

    /// Whether MariaDB rejects the value. MySQL does so when it prepares the statement.
    fn sets_generated(self, column: &ColumnSchema, value: &Expr) -> bool {
        column.is_generated()
            && self.context.mode.is_strict
            && !matches!(value.op, Op::Default)
            && !matches!(self.constant(value), Some(Constant::Null))
    }

    fn source_rows(
        self,
        insert: &Insert,
        table: &RowTable,
        targets: &[&ColumnSchema],
        schemas: &Schemas,
    ) -> Result<Vec<(Template, Option<Sql>)>> {
        let mut values = insert.values.chunks(targets.len().max(1));
        let others = self.other_tables(insert.table, schemas);
        let row = |_| {
            let mut extraction = Extraction::new(self, table, insert.table.name);
            if values.clone().next().is_some_and(|row| row.iter().any(Expr::reads_rows)) {
                (extraction.assigned, extraction.others) = (insert.columns.clone(), others.clone());
            }
            for (value, column) in values.next().unwrap_or_default().iter().zip(targets) {
                if !insert.ignores && self.sets_generated(column, value) {
                    return Err(table.generated_value(column));
                }
                extraction.add(b"", value, column)?;
            }
            let query = [b"SELECT ", &*extraction.items.join(&b',')].concat();
            Ok((extraction.template, (!extraction.items.is_empty()).then_some(query)))
        };
        (0..insert.row_count).map(row).collect()
    }

    fn find_uses<'e>(
        self,
        insert: &Insert,
        table: &RowTable,
        expr: &'e Expr,
        uses: &mut UpsertUses<'e>,
    ) -> Result<()> {
        if let Some(name) = self.new_value(insert, expr) {
            uses.new_row.push((expr.span, self.position_in(table, name)?));
            return Ok(());
        }
        if let Some(operand) = self.compared_with_text(expr) {
            let is_selected = |name| {
                insert.select.is_some()
                    && !Extraction::new(self, table, insert.table.name).is_own(name)
            };
            if operand.column().is_some_and(is_selected) {
                uses.source.push(expr);
                return Ok(());
            }
            uses.compared.push(operand.span);
        }
        match &expr.op {
            Op::Column(name) if insert.select.is_some() => {
                let is_own = Extraction::new(self, table, insert.table.name).is_own(name);
                uses.source.extend((!is_own).then_some(expr));
            }
            Op::Subquery(select) => {
                for inner in Parts::of(select).exprs {
                    if let Some(name) = self.new_value(insert, inner) {
                        uses.new_row.push((inner.span, self.position_in(table, name)?));
                    }
                }
            }
            _ => {}
        }
        expr.args.iter().try_for_each(|arg| self.find_uses(insert, table, arg, uses))
    }

    /// The tables that may change, with their aliases.
    pub(super) fn possible_targets(self, change: &Change) -> Vec<(TableName, Span)> {
        let (mut pending, mut tables) = (Vec::from_iter(&change.rows.from), Vec::new());
        while let Some(relation) = pending.pop() {
            match relation {
                Relation::Join(join) => pending.extend([&join.right, &join.left]),
                Relation::Table { name, alias } => tables.push((*name, *alias)),
                _ => {}
            }
        }
        let assigned = change.assigned.iter().map(|column| column.table.map(|table| table.name));
        let named = Vec::from_iter(assigned.chain(change.deleted.iter().copied().map(Some)));
        tables.retain(|(_, alias)| {
            named.is_empty()
                || named.iter().any(|name| name.is_none_or(|name| self.same_table(name, *alias)))
        });
        tables
    }

    /// `None` if the statement only reads the table.
    fn row_change(
        self,
        change: &Change,
        name: TableName,
        alias: Span,
        schemas: &Schemas,
    ) -> Result<Option<RowChange>> {
        let table = self.row_table(name, schemas)?;
        let (mut extraction, mut needs_values) = (Extraction::new(self, &table, alias), false);
        extraction.others = self.other_tables(name, schemas);
        let mut error = None;
        for (name, item) in change.assigned.iter().zip(&change.rows.items) {
            if extraction.is_own(name) {
                let column = &table.schema.columns[self.position_in(&table, name.name)?];
                extraction.add(&[&*self.piece(name.name), b"="].concat(), &item.expr, column)?;
                extraction.assigned.push(name.name);
                needs_values |= self.needs_value(&table, column);
                if !change.ignores && self.sets_generated(column, &item.expr) {
                    error = Some(table.generated_value(column));
                }
            }
        }
        let (is_update, Extraction { assigned, items, template: list, .. }) =
            (!change.assigned.is_empty(), extraction);
        if is_update && assigned.is_empty() {
            return Ok(None);
        }
        let (alias, returning) = (self.piece(alias), self.piece(change.returning_list));
        let columns = if needs_values { table.columns(|_| true) } else { table.identity() };
        let qualified = |columns: &[usize]| {
            Vec::from_iter(columns.iter().map(|at| [&*alias, b".", &table.names(&[*at])].concat()))
        };
        let (rows, is_joined) = (&change.rows, matches!(change.rows.from, Some(Relation::Join(_))));
        let is_batched = items.is_empty()
            && returning.is_empty()
            && !change.ignores
            && table.primary_key().is_some();
        let mut select = [
            &*self.piece(self.statement.features.prefix),
            b" ",
            &self.piece(change.with_clause),
            b" SELECT ",
            &[qualified(&columns), items].concat().join(&b','),
            b" FROM ",
            &self.piece(change.relations),
            b" ",
            &self.piece(change.conditions),
        ]
        .concat();
        if is_joined && (!rows.order.is_empty() || rows.limit.is_some()) {
            return refuse(
                "an UPDATE with a join across shards cannot have ORDER BY or LIMIT; use a derived table",
            );
        }
        // A server usually takes the rows in the order of the primary key, which decides about duplicates.
        if is_joined
            || is_update
                && table.primary_key().is_some()
                && rows.order.is_empty()
                && rows.limit.is_none()
        {
            select.extend([b" ORDER BY ", &*qualified(&table.identity()).join(&b',')].concat());
        }
        select.extend_from_slice(b" FOR UPDATE");
        Ok(Some(RowChange {
            assignments: is_update.then_some(Assignments { list, needs_values, error }),
            batch_order: self.plain_order(rows).filter(|_| is_batched),
            ignores: change.ignores,
            has_limit: rows.limit.is_some(),
            table,
            alias,
            select,
            columns,
            is_joined,
            returning,
        }))
    }

    /// Whether the row's shard cannot be left to compute the column's new value.
    fn needs_value(self, table: &RowTable, column: &ColumnSchema) -> bool {
        let (table, features) = (table.as_distributed(), &self.statement.features);
        match table.distribution {
            Distribution::Unsharded => false,
            Distribution::Copied(_) => true,
            Distribution::Sharded { .. } => {
                features.session.pins_connection
                    || features.is_sequential
                    || features.calls_unknown_function
                    || column.is_auto_increment()
                    || table.is_shard_key(column)
                    || table.global_keys().any(|key| table.affects(column, key))
            }
        }
    }

    /// The `ORDER BY` clause, if it has nothing but columns.
    fn plain_order(self, rows: &Select) -> Option<Sql> {
        let mut sql = Sql::new();
        for term in &rows.order {
            sql.extend(if sql.is_empty() { " ORDER BY " } else { "," }.bytes());
            sql.extend(self.statement.mode.quote_name(&self.string(term.expr.column()?.name)));
            sql.extend(if term.is_descending { " DESC" } else { "" }.bytes());
        }
        Some(sql)
    }
}

/// What `ON DUPLICATE KEY UPDATE` reads besides the existing row.
#[derive(Default)]
struct UpsertUses<'e> {
    /// Columns of the tables of `SELECT`.
    source: Vec<&'e Expr>,
    /// Each `VALUES(column)`, with the column's position.
    new_row: Vec<(Span, usize)>,
    /// The values that need their column's collation, which a literal lacks.
    compared: Vec<Span>,
}

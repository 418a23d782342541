//! Walks a query, and lists its references to tables with the columns that it reads from them.

use std::collections::{BTreeMap, BTreeSet};

use super::averages::Averages;
use super::conditions::Restricted;
use super::names::{Field, Fields, Joined, Names, columns_in};
use super::reference::{Link, Need, Origin, Reference};
use super::text::{Edit, Text};
use crate::limits::COLUMNS_MAX;
use crate::route::Planner;
use crate::route::planner::{Result, refuse};
use crate::syntax::{
    Aggregate, Body, Expr, Item, Mark, NAME_BYTES_MAX, Op, Operator, Select, Span, Token, tokenize,
};
use crate::{Catalog, Gather, Schema, Statement};

/// What a [`Gathering`](crate::Gathering) needs to know beyond the catalog.
#[derive(Debug, Default)]
pub struct GatherOptions {
    /// For those of [`Statement::unsharded_tables`] that exist.
    pub schemas: BTreeMap<String, Schema>,
    /// The query runs outside of the session's transaction, so it needs copies of unsharded tables too.
    pub copies_all: bool,
    /// `NOW()` has one value in all steps.
    pub has_fixed_time: bool,
    /// The conditions of [`Statement::copy_filters`].
    pub copy_filters: BTreeMap<String, String>,
}

pub struct Analysis<'c> {
    pub planner: Planner<'c, 'c>,
    pub options: &'c GatherOptions,
    pub tokens: Vec<Token>,
    pub references: Vec<Reference<'c>>,
    pub links: BTreeSet<Link>,
    pub edits: BTreeMap<Span, Edit>,
    /// Those of `WITH` that are in scope.
    pub common_tables: Vec<CommonTable>,
    /// A value depends on the rows that were read before.
    pub is_sequential: bool,
    /// An aggregate in a subquery may group an outer block.
    pub has_outer_aggregate: bool,
    pub has_volatile_call: bool,
    /// The references that bare names of columns have been traced to.
    pub owners: BTreeMap<Span, usize>,
    /// How the query uses each `AVG`. The map is empty unless the servers round quotients.
    pub averages: Averages,
}

pub struct CommonTable {
    pub name: Span,
    pub fields: Fields,
    /// From the name to the closing parenthesis. `None` inside of it.
    pub definition: Option<Span>,
    pub is_recursive: bool,
}

/// Where a query block stands.
#[derive(Clone, Copy, Default)]
pub struct Place<'s> {
    pub outer: Option<&'s Names<'s>>,
    /// Its columns are the client's.
    pub is_result: bool,
    pub is_in_exists: bool,
    /// The sources of `outer` whose rows matter only if this block has a row.
    pub required_by: Option<&'s Restricted>,
    pub locking: Span,
    /// The result does not depend on the order in which a full-text index returns rows.
    pub ignores_relevance: bool,
}

impl Statement {
    /// The names in it of tables that only the primary shard can describe.
    pub fn unsharded_tables(&self, catalog: &Catalog) -> BTreeSet<String> {
        let unsharded = self.tables.iter().filter(|name| {
            catalog.is_local(&self.sql, **name)
                && catalog.find(&self.sql, **name).is_none_or(|(_, table)| !table.is_distributed())
        });
        unsharded.map(|table| self.mode.decode(&table.name.name(&self.sql)).into()).collect()
    }
}

impl<'c> Analysis<'c> {
    pub fn new(
        planner: Planner<'c, 'c>,
        gather: &Gather,
        options: &'c GatherOptions,
    ) -> Result<Self> {
        let Planner { statement, sql, catalog, .. } = planner;
        let tokens = tokenize(sql, catalog, statement.mode)?.0.tokens;
        let mut analysis = Analysis {
            planner,
            options,
            is_sequential: statement.features.is_sequential
                || tokens.iter().any(|token| token.is(sql, ":=")),
            tokens,
            references: Vec::new(),
            links: BTreeSet::new(),
            edits: BTreeMap::new(),
            common_tables: Vec::new(),
            has_outer_aggregate: false,
            has_volatile_call: false,
            owners: BTreeMap::new(),
            averages: Averages::new(),
        };
        if let Body::Select(select) = &statement.body {
            if catalog.rounds_quotients() {
                analysis.averages = analysis.find_averages(select);
            }
            analysis.block(select, Place { is_result: true, ..Place::default() })?;
            analysis.add_named_columns();
        }
        if !statement.is_parsed()
            && analysis.has_word(Span::new(0, sql.len() as u32), "skip nowait")
        {
            return refuse(format_args!(
                "it would wait to lock whole tables, because {}",
                gather.reason
            ));
        }
        for name in BTreeSet::from_iter(&gather.whole_tables) {
            analysis.add_whole_table(name);
        }
        Ok(analysis)
    }

    fn add_whole_table(&mut self, name: &str) {
        let Some(mut table) = self.reference(name).filter(|table| table.need == Need::Copy) else {
            return;
        };
        let sql = self.planner.sql;
        table.columns.extend(0..table.schema.columns.len());
        let filter = self.options.copy_filters.get(name);
        table.filters.extend(filter.map(|sql| Text::new(self.encode(sql))));
        let locks = |words: &[Token]| {
            matches!(
                (&*words[0].word(sql), &*words[1].word(sql)),
                (b"for", b"update" | b"share") | (b"lock", b"in")
            )
        };
        if let Body::Unparsed(_) = self.planner.statement.body
            && let Some(words) = self.tokens.windows(2).find(|words| locks(words))
        {
            let is_exclusive = words[1].is(sql, "update");
            table.locking = if is_exclusive { "FOR UPDATE" } else { "LOCK IN SHARE MODE" }.into();
        }
        self.references.push(table);
    }

    /// Any word may be a column, since the parser skips some parts, such as the definitions of windows.
    fn add_named_columns(&mut self) {
        let lower = |span| self.name(span).to_lowercase();
        let mut named = BTreeSet::new();
        for (at, token) in self.tokens.iter().enumerate().filter(|(_, token)| token.is_name()) {
            let has_table = at > 1 && self.tokens[at - 1].is(self.planner.sql, ".");
            named.insert((has_table.then(|| lower(self.tokens[at - 2].span)), lower(token.span)));
        }
        let aliases = Vec::from_iter(self.references.iter().map(|table| table.alias.map(lower)));
        for (table, alias) in self.references.iter_mut().zip(aliases) {
            for (at, column) in table.schema.columns.iter().enumerate() {
                let name = column.name.to_lowercase();
                if named.contains(&(None, name.clone())) || named.contains(&(alias.clone(), name)) {
                    table.columns.insert(at);
                }
            }
            let key = table.keys().next().map_or(vec![0], |(_, columns)| columns);
            table.columns.extend(key);
        }
    }

    pub fn block(&mut self, select: &Select, mut place: Place<'_>) -> Result<Fields> {
        let common_count = self.common_tables.len();
        for (name, body) in &select.with {
            self.common_table(*name, body, select.is_recursive)?;
        }
        if select.locking.start < select.locking.end {
            place.locking = select.locking;
        }
        let fields = if select.arms.is_empty() {
            self.simple_block(select, place)
        } else {
            self.arms(select, place)
        };
        self.common_tables.truncate(common_count);
        let mut fields = fields?;
        for (field, name) in fields.iter_mut().flatten().zip(&select.column_names) {
            field.0 = self.name(*name);
        }
        Ok(fields.filter(|_| !select.is_table_function))
    }

    fn common_table(&mut self, name: Span, body: &Select, is_recursive: bool) -> Result<()> {
        let (count, first) = (self.common_tables.len(), self.token_at(name.start));
        if is_recursive {
            self.common_tables.push(CommonTable {
                name,
                fields: None,
                definition: None,
                is_recursive,
            });
        }
        let mut fields = self.block(body, Place::default())?;
        let tables = self.planner.statement.tables.iter();
        let is_shared =
            tables.filter(|table| self.planner.same_column(table.name, name)).count() > 1;
        for field in fields.iter_mut().flatten().filter_map(|(_, field)| field.as_mut()) {
            field.is_restrictable &= !is_shared;
        }
        let keyword = if body.column_names.is_empty() { first } else { self.closing(first) };
        let definition =
            Some(Span::new(name.start, self.tokens[self.closing(keyword + 1)].span.end));
        self.common_tables.truncate(count);
        self.common_tables.push(CommonTable { name, fields, definition, is_recursive });
        Ok(())
    }

    fn arms(&mut self, select: &Select, place: Place<'_>) -> Result<Fields> {
        let mut first = None;
        for (at, arm) in select.arms.iter().enumerate() {
            let locking = if at + 1 == select.arms.len() { place.locking } else { Span::default() };
            let fields = self
                .block(arm, Place { locking, is_in_exists: false, required_by: None, ..place })?;
            first.get_or_insert(fields);
        }
        for term in &select.order {
            self.visit(&term.expr, Names { joined: &Joined::default(), items: &[], outer: None })?;
        }
        let mut fields = first.flatten();
        if select.arms.len() > 1 || select.limit.is_some() || select.offset.is_some() {
            fields.iter_mut().flatten().for_each(|field| field.1 = None);
        }
        Ok(fields)
    }

    fn simple_block(&mut self, select: &Select, mut place: Place<'_>) -> Result<Fields> {
        place.ignores_relevance = !select.order.is_empty()
            || select.is_grouped()
            || !place.is_result && select.limit.is_none();
        let (inner, first) = (Place { required_by: None, ..place }, self.references.len());
        let joined = select
            .from
            .as_ref()
            .map(|from| self.relation(from, inner))
            .transpose()?
            .unwrap_or_default();
        let names = Names { joined: &joined, items: &select.items, outer: place.outer };
        for expr in select.outputs().chain(select.group.iter().map(|term| &term.expr)) {
            self.visit(expr, names)?;
        }
        let mixes_rows = select.has_rollup || select.has_window() || self.has_outer_aggregate;
        if mixes_rows || select.is_grouped() && select.group.is_empty() {
            place.required_by = None;
        }
        if let Some(filter) = &select.filter {
            self.condition(
                filter,
                Names { items: &[], ..names },
                &(0..joined.sources.len()),
                place,
            )?;
        }
        if !mixes_rows {
            self.find_page(select, names, place);
        }
        let locked = || self.references[first..].iter().filter(|table| table.skips_locked());
        if select.limit.is_some()
            && select.skips_locked
            && locked().any(|table| table.need == Need::Copy)
            && locked().all(|table| table.page.is_none())
        {
            return refuse(
                "SKIP LOCKED with LIMIT would lock all rows; select from a table, and order by its columns alone",
            );
        }
        let mut fields = Some(Vec::new());
        for item in &select.items {
            let added = self.item(item, select, names, place);
            fields = fields
                .zip(added)
                .map(|(mut all, added)| {
                    all.extend(added);
                    all
                })
                .filter(|all| all.len() <= COLUMNS_MAX);
        }
        if !mixes_rows {
            self.find_summaries(select, names, place);
        }
        let is_per_row =
            !mixes_rows && !self.is_sequential && select.limit.is_none() && select.offset.is_none();
        let (grouped, is_grouped) = (self.grouped_columns(select, names), select.is_grouped());
        for field in fields.iter_mut().flatten().filter_map(|(_, field)| field.as_mut()) {
            // A condition can tell apart values of other types that fall into one group.
            let is_exact =
                !(is_grouped || select.is_distinct) || self.column(field.origin).is_integer();
            field.is_restrictable &=
                is_per_row && is_exact && (!is_grouped || grouped.contains(&field.origin));
        }
        Ok(fields)
    }

    pub fn grouped_columns(&self, select: &Select, names: Names<'_>) -> Vec<Origin> {
        let terms =
            select.group.iter().filter_map(|term| self.planner.at_position(select, &term.expr));
        let fields = terms.filter_map(|expr| self.own_field(expr, names));
        fields.filter(|field| field.is_restrictable).map(|field| field.origin).collect()
    }

    fn item(&mut self, item: &Item, select: &Select, names: Names<'_>, place: Place<'_>) -> Fields {
        let (span, end) = (item.expr.span, Span::new(item.expr.span.end, item.expr.span.end));
        let field = match (&item.expr.op, &item.expr.args[..]) {
            (Op::Star(_), _)
                if place.is_in_exists
                    && !select.is_distinct
                    && select.group.len() + select.order.len() == 0 =>
            {
                return None;
            }
            (Op::Star(table), _) => return self.star(*table, names.joined),
            (Op::Aggregate { function: Aggregate::Min | Aggregate::Max, .. }, [value]) => {
                self.own_field(value, names).map(|field| Field { is_restrictable: false, ..field })
            }
            _ => self.own_field(&item.expr, names),
        };
        // The values of `SET`, `DO` and `JSON_TABLE` have no head, and take no alias.
        if item.alias.is_none()
            && select.head.end > 0
            && (place.is_result || span.end - span.start <= NAME_BYTES_MAX)
            && item.expr.contains(|op| matches!(op, Op::Subquery(_)))
            && !self.planner.statement.marks.contains(&(end, Mark::Alias(span)))
        {
            self.edits.insert(end, Edit::Alias(span));
        }
        Some(vec![(self.name(item.name().unwrap_or(span)), field)])
    }

    pub fn star(&mut self, table: Option<Span>, joined: &Joined) -> Fields {
        let (mut fields, mut is_known) =
            (Vec::new(), table.is_some() || !joined.has_merged_columns);
        for source in &joined.sources {
            if table.is_some_and(|table| !self.planner.same_table(table, source.alias)) {
                continue;
            }
            is_known &= source.fields.is_some();
            for (at, field) in source.fields.iter().flatten().enumerate() {
                if let Some(table) = source.reference.map(|at| &mut self.references[at]) {
                    if table.schema.columns[at].extra.contains("invisible") {
                        continue;
                    }
                    table.columns.insert(at);
                }
                fields.push(field.clone());
            }
        }
        is_known.then_some(fields)
    }

    /// Finds the subqueries of an expression, and the columns that need an index.
    pub fn visit(&mut self, expr: &Expr, names: Names<'_>) -> Result<()> {
        let place = Place { outer: Some(&names), ..Place::default() };
        match (&expr.op, &expr.args[..]) {
            (Op::Exists, [Expr { op: Op::Subquery(select), .. }]) => {
                return self.block(select, Place { is_in_exists: true, ..place }).map(drop);
            }
            (Op::Subquery(select), _) => _ = self.block(select, place)?,
            (Op::Volatile(_), _) => self.has_volatile_call = true,
            (Op::Column(column), _) if column.table.is_none() => {
                let owner = self.own_field(expr, names).map(|field| field.origin.reference);
                self.owners.extend(owner.map(|owner| (column.name, owner)));
            }
            (Op::Scalar(Operator::Equal), [a, b]) if a.reads_rows() && b.reads_rows() => {
                for found in [a, b].map(|side| self.resolve(side, names)).into_iter().flatten() {
                    self.index(found.field.origin);
                }
            }
            (Op::Aggregate { .. }, _) if names.outer.is_some() && expr.reads_rows() => {
                let mut columns = columns_in(expr).into_iter();
                self.has_outer_aggregate |=
                    columns.all(|column| self.own_field(column, names).is_none());
            }
            (Op::Match { .. }, [column, ..]) => {
                let Some(found) = self.resolve(column, names) else { return Ok(()) };
                let table = &mut self.references[found.field.origin.reference];
                if table.shard_key.is_some() {
                    return refuse(
                        "full-text relevance depends on all rows; use MATCH as a condition of its own, \
                         with ORDER BY or IN BOOLEAN MODE",
                    );
                }
                table.need = Need::Original;
            }
            _ => {}
        }
        expr.args.iter().try_for_each(|arg| self.visit(arg, names))
    }
}

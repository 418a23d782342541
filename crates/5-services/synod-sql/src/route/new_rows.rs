//! Builds the reads that find the rows which an `UPDATE` or `DELETE` matches and a snapshot lacks.
//!
//! A locking read sees the current rows, while its subqueries without a locking clause see the snapshot. So
//! one query can compare the two, and it locks only what the write is about to lock.

use super::Planner;
use super::rewrite::Fragment;
use crate::rowwise::Parts;
use crate::syntax::{Body, Change, Expr, Op, Relation, Span};
use crate::{ColumnSchema, Context, Query, ShardId, Sql, Statement, Write};

/// The reads for one write to a table whose primary key can be on any shard.
#[derive(Debug)]
pub struct NewRows<'a> {
    /// One for each of the write's shards. It gives a value for each matched row: the literals of its primary
    /// key, or NULL if the transaction's plain reads already find that key on the shard.
    pub queries: Vec<Query<'a>>,
    /// All shards of the table.
    pub shards: Vec<ShardId>,
    lookup_start: Sql,
}

impl NewRows<'_> {
    /// A plain read that gives a row if it finds one of these results of the queries.
    pub fn lookup(&self, keys: &[Sql]) -> Sql {
        [&*self.lookup_start, &keys.join(&b"), ("[..]), b")) LIMIT 1"].concat()
    }
}

impl Statement {
    /// `None` unless it changes one table whose primary key lacks the shard key, by a condition that can be
    /// evaluated twice. A read of a join would take exclusive locks where the write takes shared ones.
    pub fn new_rows<'a>(&'a self, context: &Context<'_>, write: &Write<'_>) -> Option<NewRows<'a>> {
        let Body::Change(change) = &self.body else { return None };
        let Some(Relation::Table { name, alias }) = &change.rows.from else { return None };
        let planner = Planner::new(self, context);
        let Ok(Some(table)) = planner.distributed(*name) else { return None };
        let key = table.global_keys().find(|key| key.name == "PRIMARY")?;
        let conditions = locking_conditions(change)?;
        if self.has_writing_program(context.catalog) {
            return None;
        }
        let (mut names, mut literals, mut equalities) = (Vec::new(), Vec::new(), Vec::new());
        for column in table.columns_of(key) {
            let (name, mut current) = (Fragment::name(&column.name), Fragment::of(*alias));
            current.text(".").append(&name);
            let mut equality = name.within("_synod_seen.$ = ");
            equality.append(&current);
            names.push(name);
            literals.push(current.within(literal_template(column)));
            equalities.push(equality);
        }
        let mut select = Fragment::of(self.features.prefix);
        select.text(" ").expr(change.with_clause);
        select.append(&Fragment::name(table.name).within(" SELECT IF((SELECT 1 FROM $"));
        select.append(&Fragment::join(equalities, " AND ").within(" AS _synod_seen WHERE $)"));
        select.text(" IS NULL, CAST(CONCAT_WS(',', ").append(&Fragment::join(literals, ", "));
        select.text(") AS BINARY), NULL) FROM ").expr(change.relations);
        select.text(" ").append(&conditions).text(" FOR UPDATE");
        let mut lookup = Fragment::name(table.name).within("SELECT 1 FROM $");
        lookup.append(&Fragment::join(names, ", ").within(" WHERE ($) IN (("));
        Some(NewRows {
            queries: write.queries.iter().map(|part| planner.render(&select, part.shard)).collect(),
            shards: table.distribution.shards(),
            lookup_start: planner.render(&lookup, ShardId::PRIMARY).sql.into_owned(),
        })
    }
}

/// `WHERE`, `ORDER BY` and `LIMIT`, with the shared locks that a write takes for its subqueries. `None` if
/// they have a volatile function.
fn locking_conditions(change: &Change) -> Option<Fragment> {
    let (Span { mut start, end }, parts) = (change.conditions, Parts::of(&change.rows));
    let is_inside = |span: Span| change.conditions.start < span.start && span.end <= end;
    let is_volatile = |expr: &&Expr| matches!(expr.op, Op::Volatile(_)) && is_inside(expr.span);
    if parts.exprs.iter().any(is_volatile) {
        return None;
    }
    let subqueries = parts.queries.iter().filter(|query| query.from.is_some());
    let mut places = Vec::from_iter(subqueries.map(|query| query.locking));
    places.retain(|place| place.start == place.end && is_inside(*place));
    places.sort_unstable();
    let mut sql = Fragment::default();
    for place in places {
        sql.expr(Span::new(start, place.start)).text(" LOCK IN SHARE MODE ");
        start = place.end;
    }
    sql.expr(Span::new(start, end));
    if change.rows.limit.is_none() {
        // The limit overrides `sql_select_limit`.
        sql.text(format!(" LIMIT {}", i64::MAX));
    }
    Some(sql)
}

/// Makes a server write the column's value as a literal in ASCII, which is valid in every SQL mode.
fn literal_template(column: &ColumnSchema) -> &'static str {
    match &*column.data_type {
        kind if kind == "decimal" || column.is_integer() => "$",
        "binary" | "varbinary" => "CONCAT('X''', HEX($), '''')",
        _ => "CONCAT('_utf8mb4 X''', HEX(CONVERT($ USING utf8mb4)), '''')",
    }
}

//! The syntax tree. It keeps the structure that routing and merging use; the rest stays text.

use super::{Span, Token, TokenKind};

#[derive(Debug)]
pub enum Body {
    /// Also the expressions of `SET` and `DO`.
    Select(Box<Select>),
    Insert(Box<Insert>),
    Change(Box<Change>),
    Definition(Definition),
    TableList(TableList),
    /// For the primary shard, whatever it names.
    Primary,
    /// `ALTER DATABASE`, for every shard.
    Database,
    /// For the primary shard, unless it names a distributed table. The span is where parsing stopped.
    Unparsed(Span),
    /// For the primary shard, unless any table is distributed. The text is the reason.
    Undistributed(&'static str),
}

/// A place that changes when a statement is rewritten for a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The start or end of an executable comment.
    Delimiter,
    Parameter(u32),
    /// The name of a database.
    Qualifier,
    Database,
    RowCount,
    FoundRows,
    ConnectionId,
    InTransaction,
    /// `@@synod_snapshot`, which no server knows, and an assignment to it.
    SnapshotMode,
    SnapshotAssignment,
    /// The table `session_variables`, and whether it has an alias.
    SessionVariables(bool),
    /// The empty span after a column that is named by this text, which rewriting may change.
    Alias(Span),
}

#[derive(Debug)]
pub struct Expr {
    /// Includes enclosing parentheses.
    pub span: Span,
    pub op: Op,
    pub args: Vec<Expr>,
}

#[derive(Debug)]
pub enum Op {
    Column(Box<ColumnName>),
    /// `*`, or `table.*`.
    Star(Option<Span>),
    Literal(TokenKind, Span),
    Boolean(bool),
    Null,
    Default,
    Parameter(u32),
    LastInsertId,
    Subquery(Box<Select>),
    Exists,
    Scalar(Operator),
    Aggregate {
        function: Aggregate,
        is_distinct: bool,
    },
    Window,
    Match {
        is_boolean: bool,
    },
    Interval,
    Call(Span),
    /// A call whose result differs from one evaluation or server to the next.
    Volatile(Span),
    Other,
}

/// The operators and functions that the router can evaluate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    And,
    Or,
    Not,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Between,
    In,
    IsNull,
    Add,
    Subtract,
    Multiply,
    Divide,
    Negate,
    Coalesce,
    Round,
}

impl Operator {
    pub fn is_simple_comparison(self) -> bool {
        use Operator::*;
        matches!(self, Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregate {
    Count,
    Sum,
    Avg,
    Min,
    Max,
    Other,
}

impl Expr {
    /// Whether it or a part outside of subqueries satisfies `test`.
    pub fn contains(&self, test: fn(&Op) -> bool) -> bool {
        test(&self.op) || self.args.iter().any(|arg| arg.contains(test))
    }

    pub fn has_aggregate(&self) -> bool {
        self.contains(|op| matches!(op, Op::Aggregate { .. }))
    }

    pub fn reads_rows(&self) -> bool {
        self.contains(|op| matches!(op, Op::Column(_) | Op::Subquery(_)))
    }

    pub fn column(&self) -> Option<&ColumnName> {
        if let Op::Column(name) = &self.op { Some(name) } else { None }
    }

    /// The name of a column without a table, which may also be an alias.
    pub fn bare_name(&self) -> Option<Span> {
        self.column().filter(|column| column.table.is_none()).map(|column| column.name)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct TableName {
    pub database: Option<Span>,
    pub name: Span,
}

#[derive(Clone, Copy, Debug)]
pub struct ColumnName {
    pub table: Option<TableName>,
    pub name: Span,
}

/// A query block, or a set operation if it has `arms`.
#[derive(Debug, Default)]
pub struct Select {
    pub with: Vec<(Span, Select)>,
    pub is_recursive: bool,
    pub arms: Vec<Select>,
    pub is_distinct: bool,
    pub items: Vec<Item>,
    pub from: Option<Relation>,
    pub filter: Option<Expr>,
    pub group: Vec<Ordered>,
    pub has_rollup: bool,
    pub having: Option<Expr>,
    pub order: Vec<Ordered>,
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
    /// From `SELECT` to the last clause before `ORDER BY`.
    pub block: Span,
    /// From the start to the end of the select list.
    pub head: Span,
    /// Where the query starts after `WITH`.
    pub with_end: u32,
    /// Where `GROUP BY` and `HAVING` end, or would.
    pub group_end: u32,
    pub having_end: u32,
    /// `FOR UPDATE` and the like.
    pub locking: Span,
    pub skips_locked: bool,
    /// `FETCH ... WITH TIES`.
    pub has_ties: bool,
    /// The list after the name of a derived or common table.
    pub column_names: Vec<Span>,
    /// It may use the columns of the tables before it.
    pub is_lateral: bool,
    /// It stands for `JSON_TABLE`, and its only item is the document.
    pub is_table_function: bool,
}

impl Select {
    /// The expressions that are evaluated after grouping.
    pub fn outputs(&self) -> impl Iterator<Item = &Expr> {
        let items = self.items.iter().map(|item| &item.expr);
        items.chain(&self.having).chain(self.order.iter().map(|term| &term.expr))
    }

    pub fn is_grouped(&self) -> bool {
        !self.group.is_empty() || self.outputs().any(Expr::has_aggregate)
    }

    pub fn has_window(&self) -> bool {
        self.outputs().any(|expr| expr.contains(|op| matches!(op, Op::Window)))
    }
}

#[derive(Debug)]
pub struct Item {
    pub expr: Expr,
    pub alias: Option<Span>,
}

impl Item {
    pub fn unnamed(expr: Expr) -> Item {
        Item { expr, alias: None }
    }

    pub fn name(&self) -> Option<Span> {
        self.alias.or(self.expr.column().map(|column| column.name))
    }

    pub fn is_star(&self) -> bool {
        matches!(self.expr.op, Op::Star(_))
    }
}

#[derive(Debug)]
pub struct Ordered {
    pub expr: Expr,
    pub is_descending: bool,
}

#[derive(Debug)]
pub enum Relation {
    Table { name: TableName, alias: Span },
    Derived { select: Box<Select>, alias: Span },
    Join(Box<Join>),
}

impl Relation {
    /// A derived table counts as one.
    pub fn table_count(&self) -> usize {
        let (mut pending, mut count) = (vec![self], 0);
        while let Some(relation) = pending.pop() {
            match relation {
                Relation::Join(join) => pending.extend([&join.left, &join.right]),
                _ => count += 1,
            }
        }
        count
    }
}

#[derive(Debug)]
pub struct Join {
    pub left: Relation,
    pub right: Relation,
    pub kind: JoinKind,
    pub on: Option<Expr>,
    pub using: Vec<Span>,
    pub is_natural: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
}

/// `INSERT` or `REPLACE`.
#[derive(Debug)]
pub struct Insert {
    pub table: TableName,
    /// `IGNORE`, which also turns off strict mode.
    pub ignores: bool,
    pub replaces: bool,
    pub columns: Vec<Span>,
    /// All rows, one after another.
    pub values: Vec<Expr>,
    pub row_count: usize,
    pub select: Option<Select>,
    pub row_alias: Option<Span>,
    pub updates: Vec<(ColumnName, Expr)>,
    pub returning: Vec<Item>,
    /// The columns and the rows.
    pub content: Span,
    /// The assignments of `ON DUPLICATE KEY UPDATE`, or the empty place for that clause.
    pub update_list: Span,
    pub returning_list: Span,
}

/// `UPDATE` or `DELETE`.
#[derive(Debug, Default)]
pub struct Change {
    /// The affected rows. Its items are the assigned values, or those of `RETURNING`.
    pub rows: Select,
    pub assigned: Vec<ColumnName>,
    /// The tables to delete from, if several are joined.
    pub deleted: Vec<Span>,
    pub with_clause: Span,
    pub relations: Span,
    /// `WHERE`, `ORDER BY` and `LIMIT`.
    pub conditions: Span,
    pub returning_list: Span,
    pub ignores: bool,
}

/// Where `CREATE TABLE` takes its columns from.
#[derive(Clone, Copy, Debug)]
pub enum TableSource {
    /// `LIKE`, or a query that is known to return no rows.
    Columns,
    Query {
        table: TableName,
        replaces: bool,
        may_exist: bool,
        /// `INSERT`, `INSERT IGNORE` or `REPLACE`.
        verb: &'static str,
        start: u32,
    },
}

/// DDL for one table.
#[derive(Debug)]
pub struct Definition {
    pub action: Action,
    pub table: TableName,
    pub new_name: Option<TableName>,
    /// The tables that its foreign keys refer to.
    pub parents: Vec<TableName>,
    /// What follows the table's name.
    pub tokens: Vec<Token>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Create,
    Alter,
    Index,
    Truncate,
}

/// A statement that treats each table of a list on its own.
#[derive(Debug)]
pub struct TableList {
    pub is_ddl: bool,
    pub span: Span,
    pub entries: Vec<ListEntry>,
}

#[derive(Debug)]
pub struct ListEntry {
    pub span: Span,
    pub table: TableName,
    pub new_name: Option<TableName>,
}

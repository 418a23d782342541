//! The grammar of queries and joins.

use super::{
    Expr, Item, Join, JoinKind, Mark, Op, Ordered, Parser, Relation, Select, Span, TokenKind,
};
use crate::limits::TABLES_MAX;

/// The longest name that a derived table's column may have.
pub const NAME_BYTES_MAX: u32 = 64;

impl Parser<'_> {
    pub(super) fn select(&mut self) -> Option<Box<Select>> {
        self.nested(Self::query)
    }

    /// Whether the parentheses that open before this token hold a query, and not a join or an expression that
    /// starts with one.
    pub(super) fn is_query_at(&self, at: usize) -> bool {
        let tokens = &self.tokens[at..];
        let mut open_count = tokens.iter().take_while(|token| token.is(self.sql, "(")).count();
        if !matches!(&*tokens[open_count].word(self.sql), b"select" | b"with") {
            return false;
        }
        let (mut depth, mut pairs) = (open_count, tokens[open_count..].windows(2));
        while open_count > 0
            && let Some([token, next]) = pairs.next()
        {
            depth =
                depth + usize::from(token.is(self.sql, "(")) - usize::from(token.is(self.sql, ")"));
            if depth < open_count {
                match &*next.word(self.sql) {
                    b")" | b"union" | b"except" | b"intersect" | b"order" | b"limit" => {
                        open_count = depth
                    }
                    _ => return false,
                }
            }
        }
        open_count == 0
    }

    fn query(&mut self) -> Option<Box<Select>> {
        let start = self.start();
        let has_with = self.eat("with");
        let is_recursive = has_with && self.eat("recursive");
        let with = if has_with { self.column_list(Self::common_table)? } else { Vec::new() };
        let with_end = self.start();
        let mut select = self.block()?;
        while self.eat_any(&["union", "except", "intersect"]) {
            self.eat_any(&["all", "distinct"]);
            if select.arms.is_empty() {
                select = Box::new(Select { arms: vec![*select], ..Select::default() });
            }
            select.arms.push(*self.block()?);
        }
        (select.with, select.is_recursive, select.head.start) = (with, is_recursive, start);
        select.with_end = with_end;
        self.order_and_limit(&mut select)?;
        self.offset_and_fetch(&mut select)?;
        self.destination()?;
        let start = self.end();
        if self.eat_all(&["lock", "in", "share", "mode"])
            || self.eat_all(&["for", "update"])
            || self.eat_all(&["for", "share"])
        {
            self.features.needs_first_shard = true;
            let named_count = match self.eat("of") {
                true => self.list(Self::qualified_name)?.len(),
                false => usize::MAX,
            };
            let locks_all = select.from.as_ref().is_some_and(|it| it.table_count() <= named_count);
            self.features.locked_from_count += u32::from(locks_all);
            select.skips_locked = self.is("skip");
            self.features.skips_locked |= select.skips_locked;
            self.features.has_locking_clause = true;
            if !self.eat("nowait") && self.eat_any(&["wait", "skip"]) {
                self.advance();
            }
        }
        select.locking = self.since(start);
        self.destination().map(|()| select)
    }

    fn offset_and_fetch(&mut self, select: &mut Select) -> Option<()> {
        if self.eat("offset") {
            select.offset = Some(self.row_count()?);
            self.eat_any(&["row", "rows"]).then_some(())?;
        }
        if self.eat_all(&["fetch", "first"]) || self.eat_all(&["fetch", "next"]) {
            select.limit = Some(self.row_count()?);
            self.eat_any(&["row", "rows"]).then_some(())?;
            select.has_ties = self.eat_all(&["with", "ties"]);
            (select.has_ties || self.eat("only")).then_some(())?;
        }
        if select.has_ties || select.offset.is_some() && select.limit.is_none() {
            self.features.needs_one_server = Some("this form of OFFSET or FETCH");
        }
        Some(())
    }

    pub(super) fn common_table(&mut self) -> Option<(Span, Select)> {
        let (name, column_names) = (self.name()?, self.column_names()?);
        self.eat_all(&["as", "("]).then_some(())?;
        let select = self.select()?;
        self.require(")").map(|()| (name, Select { column_names, ..*select }))
    }

    fn column_names(&mut self) -> Option<Vec<Span>> {
        if !self.eat("(") {
            return Some(Vec::new());
        }
        self.column_list(Self::name).filter(|_| self.eat(")"))
    }

    fn block(&mut self) -> Option<Box<Select>> {
        let mut select = Box::<Select>::default();
        if self.eat("(") {
            select.arms.push(*self.select()?);
            return self.require(")").map(|()| select);
        }
        let start = self.start();
        self.require("select")?;
        loop {
            match &*self.word() {
                b"distinct" | b"distinctrow" | b"unique" => select.is_distinct = true,
                b"all" | b"high_priority" | b"straight_join" | b"sql_cache" | b"sql_no_cache" => {}
                b"sql_small_result" | b"sql_big_result" | b"sql_buffer_result" => {}
                b"sql_calc_found_rows" => {}
                _ => break,
            }
            self.advance();
        }
        select.items = self.column_list(Self::item)?;
        select.head.end = self.end();
        self.destination()?;
        if self.eat("from") && !self.eat("dual") {
            select.from = Some(self.relations()?);
            self.features.from_count += 1;
        }
        select.filter = self.clause("where")?;
        if self.eat_all(&["group", "by"]) {
            select.group = self.column_list(Self::ordered)?;
            select.has_rollup = self.eat_all(&["with", "rollup"]);
        }
        select.group_end = self.end();
        select.having = self.clause("having")?;
        select.having_end = self.end();
        if self.eat("window") {
            self.list(|parser| {
                parser.name().and(parser.require("as")).and(parser.skip_parentheses())
            })?;
        }
        select.block = self.since(start);
        Some(select)
    }

    /// `INTO` user variables.
    fn destination(&mut self) -> Option<()> {
        if self.eat("into") {
            self.list(|parser| parser.require("@").map(|()| parser.variable()))?;
        }
        Some(())
    }

    pub(super) fn clause(&mut self, keyword: &str) -> Option<Option<Expr>> {
        if self.eat(keyword) { self.expr().map(Some) } else { Some(None) }
    }

    pub(super) fn order_and_limit(&mut self, select: &mut Select) -> Option<()> {
        if self.eat_all(&["order", "by"]) {
            select.order = self.column_list(Self::ordered)?;
        }
        if self.eat("limit") {
            select.limit = Some(self.row_count()?);
            if self.eat(",") {
                select.offset = select.limit.replace(self.row_count()?);
            } else if self.eat("offset") {
                select.offset = Some(self.row_count()?);
            }
        }
        Some(())
    }

    fn row_count(&mut self) -> Option<Expr> {
        let is_count = |op: &Op| matches!(op, Op::Literal(TokenKind::Number, _) | Op::Parameter(_));
        self.operand().filter(|count| is_count(&count.op))
    }

    fn ordered(&mut self) -> Option<Ordered> {
        Some(Ordered { expr: self.expr()?, is_descending: !self.eat("asc") && self.eat("desc") })
    }

    pub(super) fn item(&mut self) -> Option<Item> {
        let mark_count = self.marks.len();
        let expr = self.expr()?;
        let has_as = self.eat("as");
        let is_text = self.peek().kind == TokenKind::Text;
        let alias = if has_as || is_text { Some(self.advance().span) } else { self.name() };
        let (span, item) = (expr.span, Item { expr, alias });
        let can_be_named = self.depth <= 1 || span.end - span.start <= NAME_BYTES_MAX;
        if self.marks.len() > mark_count && item.name().is_none() && !item.is_star() && can_be_named
        {
            self.marks.push((Span::new(span.end, span.end), Mark::Alias(span)));
        }
        Some(item)
    }

    pub(super) fn relations(&mut self) -> Option<Relation> {
        let mut left = self.joins()?;
        while self.eat(",") {
            let (right, kind) = (self.joins()?, JoinKind::Inner);
            left = Relation::Join(Box::new(Join {
                left,
                right,
                kind,
                on: None,
                using: Vec::new(),
                is_natural: false,
            }));
        }
        Some(left)
    }

    fn joins(&mut self) -> Option<Relation> {
        self.relation().and_then(|first| self.joins_after(first))
    }

    fn joins_after(&mut self, mut left: Relation) -> Option<Relation> {
        let mut has_cross_join = false;
        loop {
            let is_natural = self.eat("natural");
            if is_natural {
                self.features.needs_one_server = Some("NATURAL JOIN");
            }
            let kind = match &*self.word() {
                b"join" | b"inner" | b"cross" | b"straight_join" => JoinKind::Inner,
                b"left" => JoinKind::Left,
                // Servers differ in how they associate it after a join without a condition.
                b"right" if !has_cross_join => JoinKind::Right,
                _ => return (!is_natural).then_some(left),
            };
            while self.eat_any(&["inner", "cross", "left", "right", "outer"]) {}
            self.eat_any(&["join", "straight_join"]).then_some(())?;
            let mut right = self.relation()?;
            // An outer join needs a condition, so any joins before that are nested.
            if kind != JoinKind::Inner && !is_natural {
                right = self.nested(|parser| parser.joins_after(right))?;
            }
            let (on, mut using) = (self.clause("on")?, Vec::new());
            if on.is_none() && self.eat_all(&["using", "("]) {
                using = self.column_list(Self::name)?;
                self.require(")")?;
            }
            has_cross_join |= on.is_none() && using.is_empty() && !is_natural;
            // The same holds for this.
            (!is_natural || !has_cross_join).then_some(())?;
            left = Relation::Join(Box::new(Join { left, right, kind, on, using, is_natural }));
        }
    }

    fn relation(&mut self) -> Option<Relation> {
        self.relation_count += 1;
        (self.relation_count <= TABLES_MAX).then_some(())?;
        if self.eat_all(&["json_table", "("]) {
            let items = vec![Item::unnamed(self.expr()?)];
            self.close()?;
            return self.derived(Box::new(Select {
                items,
                is_lateral: true,
                is_table_function: true,
                ..Select::default()
            }));
        }
        let is_lateral = self.is_next("(") && self.eat("lateral");
        if self.eat("(") {
            if !self.is_query_at(self.at) {
                let joined = self.nested(Self::relations)?;
                return self.require(")").map(|()| joined);
            }
            let mut select = self.select()?;
            select.is_lateral = is_lateral;
            self.require(")")?;
            return self.derived(select);
        }
        let name = self.table_name()?;
        if self.eat("partition") {
            self.skip_parentheses()?;
        }
        self.eat("as");
        let is_clause = self.is("window") && self.ahead(2).is(self.sql, "as");
        let alias = if is_clause { name.name } else { self.name().unwrap_or(name.name) };
        let is_named =
            |span: Span, word: &str| span.name(self.sql).eq_ignore_ascii_case(word.as_bytes());
        if let Some(database) = name.database
            && is_named(name.name, "session_variables")
            && (is_named(database, "information_schema")
                || is_named(database, "performance_schema"))
        {
            self.marks.push((
                Span::new(database.start, name.name.end),
                Mark::SessionVariables(alias != name.name),
            ));
        }
        while self.eat_any(&["use", "force", "ignore"]) {
            while self.eat_any(&["index", "key", "for", "join", "order", "group", "by"]) {}
            self.skip_parentheses()?;
        }
        Some(Relation::Table { name, alias })
    }

    fn derived(&mut self, mut select: Box<Select>) -> Option<Relation> {
        self.eat("as");
        let alias = self.name()?;
        select.column_names = self.column_names()?;
        if select.is_lateral || !select.column_names.is_empty() {
            self.features.needs_one_server = Some("LATERAL, JSON_TABLE or a list of column names");
        }
        Some(Relation::Derived { select, alias })
    }
}

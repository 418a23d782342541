//! Finds the tables and routines that SQL names, by the keywords around them.
//!
//! It may find too much, but must miss nothing. So only reserved words end a list of tables.

use super::{Access, Effects, ObjectName, ProgramNeed, Text};
use crate::syntax::is_volatile;

/// One occurrence of a name.
pub struct Reference {
    pub access: Access,
    pub name: ObjectName,
    /// The positions of its first token, and after its last.
    pub first: usize,
    pub end: usize,
}

/// The state within one pair of parentheses.
#[derive(Clone, Copy, Default)]
struct Level {
    /// Set in a list of tables.
    list: Option<Access>,
    /// What `FROM` would start. In `EXTRACT` or `TRIM` it starts nothing.
    from: Option<Access>,
    expects_table: bool,
    /// Any name may be a table that is changed.
    is_ddl: bool,
}

impl Text<'_> {
    /// Of the tokens from `first` on.
    pub fn effects(&self, first: usize, database: &str) -> Effects {
        let uses = self.references(first, database).into_iter().map(|one| (one.access, one.name));
        let mut effects = Effects { uses: uses.collect(), ..Effects::default() };
        let is_before_insert =
            (0..first).any(|at| self.is(at, "before") && self.is(at + 1, "insert"));
        for at in first..self.tokens.len() {
            let (name, before) = (self.name(at).to_ascii_lowercase(), at.wrapping_sub(1));
            let is_call = self.is(at + 1, "(");
            effects.is_volatile |= self.is_any(at, "@@ current_user current_role")
                || is_call && is_volatile(name.as_bytes());
            effects.uses_session |= self.is(at, "@")
                || self.is(at, "temporary") && self.is_any(at + 1, "table sequence")
                || self.is_any(at, "identity last_insert_id")
                    && (self.is(before, "@@") || self.is(at.wrapping_sub(3), "@@"))
                || is_call && SESSION_FUNCTIONS.split(' ').any(|function| function == name)
                || self.is(at, "value") && self.is(at + 1, "for");
            let is_assigned = self.is_any(before, "set ,") && self.is_any(at + 3, "= :=");
            if name == "new" && self.is(at + 1, ".") && is_assigned {
                effects.assigned.insert(self.name(at + 2));
            }
            if name == "new" && self.is(at + 1, ".") && is_before_insert {
                effects.used_before_insert.insert(self.name(at + 2));
            }
            let executes = self.is(at, "execute")
                && self.token(at + 1).is_name()
                && (self.is(at + 1, "immediate")
                    || self.is(at + 2, "using")
                    || self.ends_statement(at + 2));
            if executes || is_call && name == "execute_prepared_stmt" {
                effects.unknown = Some(DYNAMIC_SQL.into());
            }
        }
        effects.needs = self.needs(first, &effects);
        effects.uses_session |= effects
            .needs
            .iter()
            .any(|need| !matches!(need, ProgramNeed::Query | ProgramNeed::Transaction));
        effects.unknown.take_if(|_| self.is_declared_unsharded());
        effects
    }

    /// Whether its comment promises that the SQL which it builds uses no distributed table.
    fn is_declared_unsharded(&self) -> bool {
        (0..self.tokens.len()).any(|at| {
            self.is(at, "comment")
                && self.token(at + 1).span.of(self.sql).starts_with(b"'synod:unsharded")
        })
    }

    /// In the order of the text. Names without a database are in `database`.
    pub fn references(&self, first: usize, database: &str) -> Vec<Reference> {
        let (mut found, mut statement_start) = (Vec::<Reference>::new(), 0);
        let (mut level, mut outer, mut at) = (Level::default(), Vec::new(), first);
        while at < self.tokens.len() {
            let mut end = at + 1;
            if self.ends_statement(at) {
                (level, statement_start) = (Level::default(), found.len());
                outer.clear();
            } else if self.is(at, "(") {
                outer.push(Level { expects_table: false, ..level });
                let (expects_table, list) = (level.expects_table, level.list);
                level = Level {
                    list: list.filter(|_| expects_table),
                    expects_table,
                    ..Level::default()
                };
            } else if self.is(at, ")") {
                level = outer.pop().unwrap_or_default();
            } else if let Some(after) = self.locking_end(at) {
                for earlier in &mut found[statement_start..] {
                    earlier.access = earlier.access.max(Access::Lock);
                }
                (level, end, statement_start) = (Level::default(), after, found.len());
            } else if !self.keyword(at, &mut level) && self.token(at).is_name() {
                let name;
                (name, end) = self.object(at, database);
                let access = match level {
                    _ if self.is(at.wrapping_sub(1), "call") => Some(Access::Procedure),
                    Level { is_ddl: true, .. } => Some(Access::Write),
                    // `VALUE` and `RETURNING` are not reserved, so calls can seem to be in a list of tables.
                    Level { expects_table: true, list, .. }
                        if !self.is(end, "(")
                            || self.is_any(at.wrapping_sub(1), BEFORE_COLUMN_LIST) =>
                    {
                        list
                    }
                    _ => self.is(end, "(").then_some(Access::Function),
                };
                found.extend(access.map(|access| Reference { access, name, first: at, end }));
                level.expects_table &= self.is(at.wrapping_sub(1), "{");
            }
            at = end;
        }
        found
    }

    /// The position after `FOR UPDATE` or the like, if that starts here.
    pub fn locking_end(&self, at: usize) -> Option<usize> {
        match (&*self.word(at), &*self.word(at + 1)) {
            (b"for", b"update" | b"share") => Some(at + 2),
            (b"lock", b"in") => Some(at + 4),
            _ => None,
        }
    }

    /// Applies the token, if it starts, continues or ends a list of tables.
    fn keyword(&self, at: usize, level: &mut Level) -> bool {
        let (before, is_call) = (at.wrapping_sub(1), self.is(at + 1, "("));
        let list = match &*self.word(at) {
            b"select" => {
                (level.from, level.is_ddl) = (Some(Access::Read), false);
                None
            }
            b"delete" => {
                level.from = Some(Access::Write);
                None
            }
            b"from" => level.list.or(level.from),
            b"join" | b"order" | b"group" if self.is(before, "for") => return true,
            b"," | b"join" | b"straight_join" => level.list,
            b"using" if level.list == Some(Access::Write) => level.list,
            b"update" if self.is_any(before, "key on") => None,
            b"update" => Some(Access::Write),
            b"insert" | b"replace" if !is_call => Some(Access::Write),
            b"table" | b"references" => level.list.or(Some(Access::Read)),
            b"into" | b"ignore" | b"low_priority" | b"high_priority" | b"delayed"
                if level.expects_table =>
            {
                level.list
            }
            b"set" | b"where" | b"group" | b"order" | b"having" | b"limit" | b"into" | b"union"
            | b"values" | b"with" | b"dual" => None,
            b"create" | b"alter" | b"drop" | b"rename" | b"load" | b"optimize" => {
                level.is_ddl = !self.is(before, "show");
                None
            }
            b"truncate" | b"handler"
                if level.list.or(level.from).is_none() && !is_call && !self.is(at + 1, "for") =>
            {
                Some(Access::Write)
            }
            _ => return false,
        };
        (level.list, level.expects_table) = (list, list.is_some());
        true
    }
}

/// The words before a table that a list of columns can follow.
const BEFORE_COLUMN_LIST: &str =
    "into insert replace ignore low_priority high_priority delayed table references";
pub const DYNAMIC_SQL: &str = "runs SQL that it builds from strings; if that uses no distributed table, \
    ALTER it with COMMENT 'synod:unsharded'";
const SESSION_FUNCTIONS: &str = "last_insert_id row_count found_rows connection_id database schema \
    get_lock release_lock is_free_lock is_used_lock nextval lastval setval";

//! Tells from the text of a routine which version of each table it reads, and by which keys.
//!
//! Under `REPEATABLE READ`, a `SELECT` statement reads the snapshot. Any other query locks the latest rows.

use std::collections::BTreeSet;
use std::mem::take;
use std::ptr;

use super::comparisons::{Comparison, Parameters};
use super::definition::read;
use super::{Access, Header, ObjectName, Program, ProgramKind, Text};
use crate::{Catalog, Statement};

/// The uses of tables and functions in one routine's own text.
#[derive(Debug)]
pub struct RoutineReads {
    pub(super) uses: Vec<NameUse>,
    /// Its comment has `synod:snapshot`.
    accepts_old_rows: bool,
}

#[derive(Debug)]
pub(super) struct NameUse {
    pub access: Access,
    pub name: ObjectName,
    /// It may be part of a `SELECT` statement.
    is_selected: bool,
    /// It may be part of another statement.
    is_operand: bool,
    /// A row of the table matters only if it passes all of these.
    pub comparisons: Vec<Comparison>,
}

/// Each of [`Statement::routines`] with its reads, unless its text is unknown.
pub type Routines<'c> = Vec<(&'c Program, Option<RoutineReads>)>;

/// What the routines of one statement need of the temporary copies of sharded tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyNeeds {
    /// A `SELECT` statement may read one of them.
    pub reads_snapshot: bool,
    /// Another statement may read one of them.
    pub reads_latest: bool,
    /// Such a statement may read any table, and so wait for a lock.
    pub has_subquery: bool,
    /// The comment of a routine that needs them says that copies from the statement's start suffice.
    pub accepts_old_rows: bool,
}

impl RoutineReads {
    /// Reads the result of `SHOW CREATE`. Returns `None` if the router cannot parse the text.
    pub fn of(sql: &[u8], sql_mode: &str, catalog: &Catalog) -> Option<Self> {
        let text = read(sql, sql_mode, catalog).ok()?;
        let first = Header::read(&text)?.body?;
        Some(text.routine_reads(first, catalog))
    }
}

impl Statement {
    /// The functions and procedures that it may run, at any depth.
    pub fn routines<'c>(&self, catalog: &'c Catalog) -> Vec<&'c Program> {
        let mut programs = self.reach(catalog).programs;
        programs.retain(|program| program.is_routine());
        programs
    }

    /// All reads of a function count as those of the statement that calls it.
    pub fn copy_needs(&self, catalog: &Catalog, routines: &Routines<'_>) -> CopyNeeds {
        let text = Text::of(self, catalog).ok().filter(|_| self.features.session.is_program);
        let own = text.map(|text| text.routine_reads(0, catalog));
        let copied = self.partial_tables(catalog);
        let uses_copies = |routine: &Program| {
            catalog.reach(&routine.effects).tables.iter().any(|it| it.is_partial())
        };
        let is_unknown = routines.iter().any(|(_, reads)| reads.is_none());
        let mut needs = CopyNeeds {
            reads_snapshot: is_unknown,
            reads_latest: is_unknown,
            has_subquery: is_unknown,
            accepts_old_rows: routines.iter().any(|(routine, reads)| {
                reads.as_ref().is_some_and(|it| it.accepts_old_rows) && uses_copies(routine)
            }),
        };
        let known =
            routines.iter().filter_map(|(routine, reads)| Some((*routine, reads.as_ref()?)));
        let known = Vec::from_iter(known);
        let is_copied = |name| catalog.table_named(name).is_some_and(|it| copied.contains(it));
        let all = known.iter().map(|it| it.1).chain(&own);
        for one in all.flat_map(|it| &it.uses).filter(|it| it.is_selected) {
            needs.reads_snapshot |= one.access.is_to_rows() && is_copied(&one.name)
                || catalog.programs_for(one.access, &one.name).any(uses_copies);
        }
        // These texts may run outside of a `SELECT` statement. So may the functions in their operands.
        let is_outside = |it: &Program| own.is_none() || it.kind == ProgramKind::Procedure;
        let (outside, mut inside): (Vec<_>, Vec<_>) =
            known.into_iter().partition(|it| is_outside(it.0));
        let mut pending = Vec::from_iter(outside.into_iter().map(|it| it.1).chain(&own));
        while let Some(reads) = pending.pop() {
            for one in reads.uses.iter().filter(|it| it.is_operand) {
                needs.has_subquery |= one.access.is_to_rows();
                needs.reads_latest |= one.access.is_to_rows() && is_copied(&one.name);
                let direct = Vec::from_iter(catalog.programs_for(one.access, &one.name));
                let others = direct.iter().filter(|it| !it.is_routine());
                let indirect = others.flat_map(|it| catalog.reach(&it.effects).programs);
                for called in indirect.chain(direct.iter().copied()) {
                    pending
                        .extend(inside.extract_if(.., |it| ptr::eq(it.0, called)).map(|it| it.1));
                }
            }
        }
        needs
    }
}

impl Catalog {
    /// The catalog's spelling of the name, if it has that table.
    pub(super) fn table_named(&self, name: &ObjectName) -> Option<&str> {
        let entry = self.entry(name.name.as_bytes());
        entry.filter(|_| self.is_database(name.database.as_bytes())).map(|(name, _)| name)
    }
}

impl Text<'_> {
    /// Finds the uses of names from `first` on, where a routine's parameters or a client's statement begin.
    fn routine_reads(&self, first: usize, catalog: &Catalog) -> RoutineReads {
        let (selected, doubtful) = self.select_statements(first);
        let parameters = Parameters::of(self, first, catalog);
        let uses = self.references(first, catalog.database()).into_iter().map(|one| NameUse {
            is_selected: selected.contains(&one.first) || doubtful.contains(&one.first),
            is_operand: !selected.contains(&one.first),
            comparisons: parameters.comparisons(self, &one),
            access: one.access,
            name: one.name,
        });
        let accepts_old_rows = (0..self.tokens.len()).any(|at| {
            let comment = self.token(at + 1).span.of(self.sql);
            self.is(at, "comment") && comment.windows(MARK.len()).any(|it| it == MARK)
        });
        RoutineReads { uses: uses.collect(), accepts_old_rows }
    }

    /// The positions within `SELECT` statements, and those within parentheses that may be such a statement.
    fn select_statements(&self, first: usize) -> (BTreeSet<usize>, BTreeSet<usize>) {
        let (mut selected, mut doubtful) = (BTreeSet::new(), BTreeSet::new());
        let (mut start, mut depth, mut may_be_select) = (first, 0, false);
        let (mut is_select, mut is_write, mut is_cursor) = (false, false, false);
        for at in first..self.tokens.len() {
            let before = at.wrapping_sub(1);
            if self.ends_statement(at) {
                (start, depth, is_select, is_write) = (at, 0, false, false);
            } else if self.is(at, "(") {
                if depth == 0 {
                    // MariaDB's `FOR row IN (SELECT ...)` is a cursor.
                    is_cursor = self.is(before, "in") && self.is(at.wrapping_sub(3), "for");
                    may_be_select = self.ends_statement(before)
                        || self.is_any(before, "begin atomic then else do loop repeat for ) data");
                }
                depth += 1;
            } else if self.is(at, ")") {
                depth -= 1;
            } else if depth == 0 && self.is_verb(at, "insert replace update delete create") {
                // A write may begin with `WITH`.
                if take(&mut is_select) {
                    selected.retain(|earlier| *earlier < start);
                }
                is_write = true;
            } else if depth == 0 && !is_write && !is_select && self.is_any(at, "select with table")
            {
                (start, is_select) = (at, true);
            }
            if is_select || depth > 0 && is_cursor {
                selected.insert(at);
            } else if depth > 0 && may_be_select && !is_write {
                doubtful.insert(at);
            }
        }
        (selected, doubtful)
    }
}

const MARK: &[u8] = b"synod:snapshot";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_select_statement_reads_the_snapshot() {
        for (body, expected) in [
            ("SELECT (SELECT n FROM u) INTO v; UPDATE w SET n = 1", (true, false)),
            ("DECLARE c CURSOR FOR WITH x AS (SELECT n FROM u) SELECT n FROM x", (true, false)),
            ("IF v THEN SELECT REPLACE(n, 'a', '') FROM u; END IF", (true, false)),
            ("SELECT n INTO v FROM w; UPDATE w SET n = (SELECT n FROM u)", (false, true)),
            ("INSERT INTO w SELECT n FROM u", (false, true)),
            ("CREATE TEMPORARY TABLE w SELECT n FROM u", (false, true)),
            ("DECLARE v INT DEFAULT COALESCE((SELECT n FROM u), 0)", (false, true)),
            ("IF v AND NOT (SELECT n FROM u) THEN SELECT 1; END IF", (false, true)),
            ("SET v = CASE WHEN v THEN (SELECT n FROM u) END", (true, true)),
            ("FOR r IN (SELECT n FROM u) DO DO 1; END FOR", (true, false)),
            ("WITH x AS (SELECT n FROM u) UPDATE w SET n = (SELECT n FROM x)", (false, true)),
        ] {
            let sql = format!("CREATE PROCEDURE p() BEGIN {body}; END");
            let reads = RoutineReads::of(sql.as_bytes(), "", &Catalog::default()).unwrap();
            let table = reads.uses.iter().find(|it| it.name.name == "u").unwrap();
            assert_eq!((table.is_selected, table.is_operand), expected, "{body}");
        }
    }
}

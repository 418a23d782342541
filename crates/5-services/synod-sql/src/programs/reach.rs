//! Follows names through views, calls and triggers to the tables behind them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Access, Effects, Header, ObjectName, Program, ProgramKind, Text};
use crate::catalog::same_name;
use crate::syntax::{Body, Span};
use crate::{Catalog, Distribution, Kind, ShardId, Statement, Table, UniqueKey};

/// What some SQL may run and use, directly or through programs.
#[derive(Default)]
pub struct Reach<'a> {
    pub programs: Vec<&'a Program>,
    pub tables: Vec<TableUse<'a>>,
}

/// A use of one of the catalog's tables.
pub struct TableUse<'a> {
    /// `None` if the SQL itself names the table.
    pub by: Option<&'a Program>,
    pub access: Access,
    pub name: &'a str,
    pub table: &'a Table,
}

impl TableUse<'_> {
    /// Whether it would miss rows or copies if it ran on the primary shard alone.
    pub fn is_partial(&self) -> bool {
        !self.table.distribution.is_whole_on_primary()
            || self.access == Access::Write && self.table.is_distributed()
    }
}

impl Distribution {
    pub(super) fn is_whole_on_primary(&self) -> bool {
        !matches!(self, Distribution::Sharded { .. }) && self.shards().contains(&ShardId::PRIMARY)
    }
}

impl Catalog {
    /// The triggers of one of its tables.
    pub fn triggers(&self, table: &str) -> impl Iterator<Item = &Program> {
        let named = self.programs.named(table.as_bytes()).iter();
        named.filter(move |program| self.table_of(program).is_some_and(|(name, _)| name == table))
    }

    /// Whether a trigger assigns a column of this key, so that its value is known only afterwards.
    pub fn is_set_by_trigger(&self, table: &str, key: &UniqueKey) -> bool {
        let mut assigned = self.triggers(table).flat_map(|trigger| &trigger.effects.assigned);
        assigned
            .any(|name| key.columns.iter().any(|part| same_name(part.as_bytes(), name.as_bytes())))
    }

    /// Whether this table of the clients' database has triggers, or a program names it.
    pub fn has_programs(&self, table: &str) -> bool {
        let mut uses = self.programs.iter().flat_map(|program| &program.effects.uses);
        self.triggers(table).next().is_some()
            || uses.any(|(access, name)| {
                access.is_to_rows()
                    && self.is_database(name.database.as_bytes())
                    && self.same_table(name.name.as_bytes(), table.as_bytes())
            })
    }

    /// Whether the program may use one of the catalog's tables, or is a trigger of one.
    pub fn is_used_by(&self, program: &Program) -> bool {
        let reach = self.reach(&program.effects);
        !reach.tables.is_empty()
            || self.table_of(program).is_some()
            || reach.programs.iter().chain([&program]).any(|one| one.effects.unknown.is_some())
    }

    /// A trigger's table, if that is in the catalog.
    pub fn table_of(&self, program: &Program) -> Option<(&str, &Table)> {
        let table = self.entry(program.table.as_ref()?.as_bytes());
        table.filter(|_| self.is_database(program.name.database.as_bytes()))
    }

    /// The programs that this use of a name runs directly.
    pub fn programs_for<'a>(
        &'a self,
        access: Access,
        name: &ObjectName,
    ) -> impl Iterator<Item = &'a Program> {
        self.programs.named(name.name.as_bytes()).iter().filter(move |program| {
            let is_table = self.same_table(program.key().as_bytes(), name.name.as_bytes());
            self.same_table(program.name.database.as_bytes(), name.database.as_bytes())
                && match program.kind {
                    ProgramKind::View => access.is_to_rows() && is_table,
                    ProgramKind::Trigger => access == Access::Write && is_table,
                    ProgramKind::Function => access == Access::Function,
                    ProgramKind::Procedure => access == Access::Procedure,
                    ProgramKind::Event => false,
                }
        })
    }

    pub(crate) fn reach<'a>(&'a self, effects: &Effects) -> Reach<'a> {
        let (mut reach, mut seen) = (Reach::default(), BTreeSet::new());
        let mut pending =
            Vec::from_iter(effects.uses.iter().map(|(access, name)| (None, *access, name)));
        while let Some((by, access, name)) = pending.pop() {
            if access.is_to_rows()
                && self.is_database(name.database.as_bytes())
                && let Some((name, table)) = self.entry(name.name.as_bytes())
            {
                reach.tables.push(TableUse { by, access, name, table });
            }
            if !seen.insert((access, name)) {
                continue;
            }
            for program in self.programs_for(access, name) {
                reach.programs.push(program);
                // A write to a view is a write to its tables.
                let least = if program.kind == ProgramKind::View { access } else { Access::Read };
                let uses = program.effects.uses.iter();
                pending
                    .extend(uses.map(|(access, name)| (Some(program), least.max(*access), name)));
            }
        }
        reach
    }
}

impl Statement {
    /// Every name in it that could be that of a view, a routine or a table.
    pub fn object_names(&self) -> impl Iterator<Item = Cow<'_, [u8]>> {
        let tables = self.tables.iter().map(|table| &table.name);
        let spans = tables.chain(&self.mentions).chain(&self.calls);
        spans.filter(|_| !matches!(self.body, Body::Primary)).map(|span| span.name(&self.sql))
    }

    /// Whether it may name a recorded view or routine, or change a table that has triggers.
    pub fn names_program(&self, catalog: &Catalog) -> bool {
        let may_run = |one: &Program| self.kind != Kind::Read || one.kind != ProgramKind::Trigger;
        !catalog.programs.0.is_empty()
            && (self.kind != Kind::Read || self.may_run_stored_program(catalog))
            && self.object_names().any(|name| catalog.programs.named(&name).iter().any(may_run))
    }

    /// The names under which a definition on the server would affect it. That of a trigger is its table's.
    pub fn program_names(&self, catalog: &Catalog) -> BTreeSet<(ProgramKind, ObjectName)> {
        let mut names = BTreeSet::new();
        if self.is_description() {
            return names;
        }
        if self.is_parsed() && !self.names_program(catalog) {
            let object = |database: Option<Span>, name: Span| ObjectName {
                database: database.map_or(catalog.database().into(), |it| it.string(&self.sql)),
                name: name.string(&self.sql),
            };
            for table in &self.tables {
                let name = object(table.database, table.name);
                if !catalog.find(&self.sql, *table).is_some_and(|(_, it)| it.is_distributed()) {
                    names.insert((ProgramKind::View, name.clone()));
                }
                names.extend((self.kind == Kind::Write).then_some((ProgramKind::Trigger, name)));
            }
            names.extend(self.calls.iter().map(|it| (ProgramKind::Function, object(None, *it))));
            return names;
        }
        let effects = self.effects(catalog);
        let programs = catalog.reach(&effects).programs;
        let uses = programs.iter().flat_map(|program| &program.effects.uses).chain(&effects.uses);
        // A write to a view is a write to its tables.
        let writes = uses.clone().any(|(access, _)| *access == Access::Write);
        for (access, name) in uses {
            let kinds: &[ProgramKind] = match access {
                Access::Function => &[ProgramKind::Function],
                Access::Procedure => &[ProgramKind::Procedure],
                _ if writes => &[ProgramKind::View, ProgramKind::Trigger],
                _ => &[ProgramKind::View],
            };
            names.extend(kinds.iter().map(|kind| (*kind, name.clone())));
        }
        names
    }

    /// Equal for statements that use the same names in the same way. It allocates nothing.
    pub fn hash_of_names(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.kind == Kind::Write, self.tables.len()).hash(&mut hasher);
        let tables = self.tables.iter().flat_map(|it| it.database.iter().chain([&it.name]));
        for name in tables.chain(&self.mentions).chain(&self.calls) {
            name.of(&self.sql).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Whether one of its programs may change rows.
    pub fn has_writing_program(&self, catalog: &Catalog) -> bool {
        self.reach(catalog).programs.iter().any(|Program { effects, .. }| {
            effects.unknown.is_some() || effects.uses.iter().any(|it| it.0 == Access::Write)
        })
    }

    /// Whether it or one of its programs changes or locks rows, takes a named lock, or sleeps.
    pub fn may_wait(&self, catalog: &Catalog) -> bool {
        let own = self.effects(catalog);
        own.may_wait() || catalog.reach(&own).programs.iter().any(|it| it.effects.may_wait())
    }

    /// Whether it or its programs can learn of another session's work other than from their temporary copies.
    pub fn sees_more_than_copies(&self, catalog: &Catalog) -> bool {
        let (copied, own) = (self.partial_tables(catalog), self.effects(catalog));
        let is_copied = |table| catalog.table_named(table).is_some_and(|it| copied.contains(it));
        let programs = catalog.reach(&own).programs;
        programs.iter().map(|program| &program.effects).chain([&own]).any(|effects| {
            effects.may_wait()
                || effects.uses.iter().any(|(access, name)| access.is_to_rows() && !is_copied(name))
        })
    }

    /// Whether its routines read a table, and wait for no other session.
    pub fn has_reading_program(&self, catalog: &Catalog) -> bool {
        let reach = self.reach(catalog);
        let routines = reach.programs.iter().filter(|it| it.is_routine());
        let mut uses = routines.clone().flat_map(|routine| &routine.effects.uses);
        uses.any(|it| it.0 == Access::Read) && !routines.clone().any(|it| it.effects.may_wait())
    }

    /// A table or view that one of its routines uses on the primary shard, without a temporary copy.
    pub fn uncopied_routine_table<'c>(&self, catalog: &'c Catalog) -> Option<&'c ObjectName> {
        let copied = self.partial_tables(catalog);
        let routines = self.reach(catalog).programs.into_iter().filter(|it| it.is_routine());
        let mut uses = routines.flat_map(|routine| &routine.effects.uses);
        uses.find(|(access, table)| access.is_to_rows() && !copied.contains(&*table.name))
            .map(|(_, table)| table)
    }

    /// Whether one of its programs uses user variables, named locks or other state of its connection.
    pub fn has_stateful_program(&self, catalog: &Catalog) -> bool {
        self.reach(catalog)
            .programs
            .iter()
            .any(|it| it.effects.uses_session || it.effects.unknown.is_some())
    }

    /// The distributed tables of which its programs would see a part on the primary shard.
    pub fn partial_tables<'c>(&self, catalog: &'c Catalog) -> BTreeSet<&'c str> {
        let uses = self.reach(catalog).tables.into_iter();
        uses.filter(|one| one.by.is_some() && one.is_partial()).map(|one| one.name).collect()
    }

    /// Whether it names a distributed table itself, and its programs need temporary copies.
    pub fn has_copies_beside_distributed_table(&self, catalog: &Catalog) -> bool {
        let uses = self.reach(catalog).tables;
        let has_partial =
            |is_own| uses.iter().any(|it| it.by.is_none() == is_own && it.is_partial());
        has_partial(true) && has_partial(false)
    }

    /// Whether it may run a program whose definition is being changed.
    pub fn has_pending_program(&self, catalog: &Catalog) -> bool {
        self.reach(catalog).programs.iter().any(|program| program.is_pending)
    }

    /// Empty if it names no program.
    pub(crate) fn reach<'c>(&self, catalog: &'c Catalog) -> Reach<'c> {
        match self.names_program(catalog) {
            true => catalog.reach(&self.effects(catalog)),
            false => Reach::default(),
        }
    }

    /// What running it does to rows. DDL has the effects of its `SELECT`, unless it defines a program.
    pub(crate) fn effects(&self, catalog: &Catalog) -> Effects {
        let text = Text::of(self, catalog).ok();
        let runs = |text: &Text<'_>| {
            !matches!(self.body, Body::TableList(_)) && Header::read(text).is_none()
        };
        let mut effects =
            text.filter(runs).map(|text| text.effects(0, catalog.database())).unwrap_or_default();
        effects
            .uses
            .retain(|(access, _)| self.kind != Kind::ImplicitCommit || *access != Access::Write);
        effects
    }
}

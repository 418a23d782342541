//! Reads the statements that create, change and drop programs.

use synod_mysql_wire::SqlError;

use super::{Access, ObjectName, Program, ProgramKind, Text, view};
use crate::syntax::Body;
use crate::{Catalog, Kind, SqlMode, Statement};

/// The start of such a statement. Its numbers are positions of tokens.
pub struct Header {
    pub kind: ProgramKind,
    pub name: usize,
    /// A new trigger's table.
    pub table: Option<usize>,
    /// `None` if the statement gives the program no new text.
    pub body: Option<usize>,
}

impl Header {
    pub fn read(text: &Text<'_>) -> Option<Header> {
        text.is_any(0, "create alter drop").then_some(())?;
        let is_option = |at: usize| {
            text.is_any(at, "or replace algorithm definer sql security invoker aggregate = @ ( )")
                || text.is_any(at - 1, "= @")
                || !text.token(at).is_name()
                || text.is(at - 1, ".")
        };
        let keyword = (1..text.tokens.len()).find(|at| !is_option(*at))?;
        let kind = ProgramKind::parse(&text.word(keyword))?;
        let name =
            (keyword + 1..text.tokens.len()).find(|at| !text.is_any(*at, "if not exists"))?;
        let end = text.object(name, "").1;
        let after = |word| text.find(end, word).map(|at| at + 1);
        let body = match kind {
            ProgramKind::View => after("as"),
            ProgramKind::Trigger => after("each").map(|row| row + 1),
            ProgramKind::Event => after("do"),
            ProgramKind::Function | ProgramKind::Procedure => text.is(0, "create").then_some(end),
        };
        let table = after("on").filter(|_| kind == ProgramKind::Trigger);
        Some(Header { kind, name, table, body })
    }

    /// The program as a client's statement defines it.
    pub fn program(&self, text: &Text<'_>, catalog: &Catalog) -> Option<Program> {
        let name = text.object(self.name, catalog.database()).0;
        let is_view = self.kind == ProgramKind::View;
        let database = if is_view { catalog.database() } else { &name.database };
        let effects = text.effects(self.body?, database);
        let table = self.table.map(|at| text.object(at, "").0.name);
        Some(Program {
            effects,
            is_on_insert: is_on_insert(text, self.table),
            is_pending: true,
            ..Program::new(self.kind, name, table)
        })
    }
}

impl Program {
    /// Takes its effects from the result of `SHOW CREATE`, which is in `character_set`.
    pub fn define(&mut self, sql: &[u8], sql_mode: &str, character_set: &str, catalog: &Catalog) {
        let text = read(sql, sql_mode, catalog).ok();
        let Some((Header { name, table, body: Some(body), .. }, text)) =
            text.as_ref().and_then(Header::read).zip(text)
        else {
            self.effects.unknown = Some("has a syntax that the router cannot read".into());
            return;
        };
        self.is_on_insert = is_on_insert(&text, table);
        self.effects = text.effects(body, &self.name.database);
        if self.kind == ProgramKind::View && catalog.is_database(self.name.database.as_bytes()) {
            self.query = view::query(&text, text.object(name, "").1, body, character_set, catalog);
        }
    }
}

/// A `CREATE TRIGGER` from after its name up to its table, and its body without `FOLLOWS` or `PRECEDES`.
pub fn split_trigger<'a>(
    sql: &'a [u8],
    sql_mode: &str,
    catalog: &Catalog,
) -> Option<[&'a [u8]; 2]> {
    let text = read(sql, sql_mode, catalog).ok()?;
    let Header { name, table, body, .. } = Header::read(&text)?;
    let body = body? + if text.is_any(body?, "follows precedes") { 2 } else { 0 };
    let event = text.span(text.object(name, "").1, table?);
    Some([event.of(sql), &sql[text.token(body).span.start as usize..]])
}

fn is_on_insert(text: &Text<'_>, table: Option<usize>) -> bool {
    table.is_some_and(|table| text.is(table - 2, "insert"))
}

pub(super) fn read<'a>(
    sql: &'a [u8],
    sql_mode: &str,
    catalog: &Catalog,
) -> Result<Text<'a>, SqlError> {
    let changes_syntax =
        |name: &&str| matches!(*name, "ANSI_QUOTES" | "NO_BACKSLASH_ESCAPES" | "ORACLE" | "MSSQL");
    let modes = Vec::from_iter(sql_mode.split(',').filter(changes_syntax));
    Text::new(sql, catalog, SqlMode::parse(&modes.join(","))?)
}

impl Statement {
    /// `None` unless it may change the server's programs. Otherwise those that it defines or renames.
    pub fn changed_programs(&self, catalog: &Catalog) -> Option<Vec<Program>> {
        let renames = match &self.body {
            _ if self.kind != Kind::ImplicitCommit => return None,
            Body::TableList(list) if list.is_ddl => {
                Vec::from_iter(list.entries.iter().map(|entry| (entry.table, entry.new_name)))
            }
            Body::Definition(one) if one.new_name.is_some() => vec![(one.table, one.new_name)],
            _ => {
                let text = Text::of(self, catalog).ok()?;
                return Some(Vec::from_iter(Header::read(&text)?.program(&text, catalog)));
            }
        };
        let mut renamed = Vec::<Program>::new();
        for (old, new) in renames.into_iter().filter_map(|(old, new)| Some((old, new?))) {
            let database =
                old.database.map_or(catalog.database().into(), |it| it.string(&self.sql));
            let old = ObjectName { database, name: old.name.string(&self.sql) };
            let earlier = renamed.iter().filter(|program| program.key() == old.name);
            let mut moved =
                Vec::from_iter(catalog.programs_for(Access::Write, &old).chain(earlier).cloned());
            for program in &mut moved {
                *program.table.as_mut().unwrap_or(&mut program.name.name) =
                    new.name.string(&self.sql);
                program.is_pending = true;
            }
            renamed.extend(moved);
        }
        self.names_program(catalog).then_some(renamed)
    }
}

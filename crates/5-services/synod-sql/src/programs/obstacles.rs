//! Decides whether a program works while tables are distributed, and says why not.
//!
//! The same rule is applied before a table is split or renamed, before a program is created, and before
//! each statement. A program that was created directly on a server meets only the last of these.

use synod_mysql_wire::SqlError;

use super::{Access, Program, ProgramKind};
use crate::route::Distributed;
use crate::{Catalog, Distribution, Schema, Table};

impl Catalog {
    /// Why programs would stop working if the table had this distribution and definition.
    pub fn program_obstacles(
        &self,
        table: &str,
        distribution: &Distribution,
        schema: Option<&Schema>,
    ) -> Vec<String> {
        let mut alone = self.clone();
        alone.tables.retain(|name, _| name == table);
        let before = alone.obstacles();
        let (distribution, schema) = (distribution.clone(), schema.cloned());
        let entry =
            Table { distribution, schema, moved_at: 0, was_dropped: false, is_paused: false };
        alone.tables.insert(table.into(), entry);
        alone.obstacles().into_iter().filter(|reason| !before.contains(reason)).collect()
    }

    /// Fails if one of these new programs would not work, or would keep another from working.
    pub fn check_new_programs(&self, programs: &[Program]) -> Result<(), SqlError> {
        let (before, mut after) = (self.obstacles(), self.clone());
        programs.iter().for_each(|program| after.programs.insert(program.clone()));
        let added = after.obstacles().into_iter().find(|reason| !before.contains(reason));
        added.map_or(Ok(()), |reason| Err(SqlError::refused(reason)))
    }

    /// Why recorded programs do not work. They were defined directly on a server.
    pub fn obstacles(&self) -> Vec<String> {
        self.programs.iter().filter_map(|program| self.obstacle(program)).collect()
    }

    /// What is wrong with this program. The programs that it runs have their own obstacles.
    pub(crate) fn obstacle(&self, program: &Program) -> Option<String> {
        self.tables.values().find(|table| table.is_distributed())?;
        if let Some(reason) = &program.effects.unknown {
            return Some(format!(
                "{program} may use only one shard of a table, because it {reason}"
            ));
        }
        if let Some((name, table)) = self.table_of(program).filter(|(_, it)| it.is_distributed())
            && let Some(column) = (program.effects.used_before_insert.iter())
                .filter_map(|name| table.schema.as_ref()?.column(name))
                .find(|column| column.is_auto_increment())
        {
            return Some(format!(
                "{program} would see a generated `{}` where one server shows 0; change or drop it, or keep \
                 `{name}` unsharded",
                column.name
            ));
        }
        if let Some((name, table)) = self.table_of(program).filter(|(_, it)| it.is_distributed())
            && !(program.stays_on_primary() && table.distribution.is_whole_on_primary())
        {
            let reason = self.trigger_obstacle(program, name, table)?;
            return Some(format!("{program} {reason}; drop it, or keep `{name}` unsharded"));
        }
        let reach = self.reach(&program.effects);
        reach.tables.iter().filter(|one| one.is_partial()).find_map(|one| {
            let name = one.name;
            let reason = match (one.access, program.kind, one.by) {
                (Access::Write, ..) => format!("would write `{name}` on one shard only"),
                (Access::Lock, ..) => format!("would lock rows of `{name}` on one shard only"),
                (_, ProgramKind::Trigger | ProgramKind::Event, _) => {
                    format!("would read `{name}` on one shard only")
                }
                _ if !self.is_database(program.name.database.as_bytes()) => {
                    format!("is in another database, and would read `{name}` on one shard only")
                }
                (_, ProgramKind::View, _) if program.query.is_none() && !program.is_pending => {
                    format!("reads `{name}`, and the router cannot reproduce its text")
                }
                // A view ignores the temporary tables that give a routine all rows.
                (.., Some(view)) if program.is_routine() && view.kind == ProgramKind::View => {
                    format!("reads `{name}` through {view}, which would show it one shard only")
                }
                _ => return None,
            };
            Some(format!("{program} {reason}; change or drop it, or keep `{name}` unsharded"))
        })
    }

    /// A trigger of a distributed table runs on the row's shard, after the router has routed the row.
    fn trigger_obstacle(&self, trigger: &Program, name: &str, table: &Table) -> Option<String> {
        let effects = &trigger.effects;
        let other = effects.uses.iter().find(|(access, name)| match access {
            Access::Function => self.programs_for(*access, name).next().is_some(),
            _ => true,
        });
        if let Some((_, other)) = other {
            return Some(format!("uses {other}, but on a shard it may use only its own row"));
        }
        if effects.uses_session {
            return Some(
                "uses variables or other state of a session, which shards do not share".into(),
            );
        }
        if effects.is_volatile && matches!(table.distribution, Distribution::Copied(_)) {
            return Some("could give each copy of a row other values".into());
        }
        let schema = table.schema.as_ref()?;
        let table = Distributed { name, distribution: &table.distribution, schema };
        let mut assigned = effects.assigned.iter().filter_map(|name| schema.column(name));
        // An inserted row is read back by its primary key, to check its other keys.
        let primary = schema.unique_keys.iter().find(|key| key.name == "PRIMARY");
        let is_read_back = trigger.is_on_insert
            && primary.is_some_and(|key| !key.is_partial && !self.is_set_by_trigger(name, key));
        let column = assigned.find(|column| {
            table.is_shard_key(column)
                || column.is_auto_increment()
                || !is_read_back && table.global_keys().any(|key| table.affects(column, key))
        })?;
        Some(format!("assigns `{}`, whose value the router must know beforehand", column.name))
    }
}

//! Reads the texts of a statement's programs from the server, to tell how they read their tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{
    Catalog, CopyNeeds, Kind, Program, ProgramKind, ProgramReads, RoutineReads, ShardId, Statement,
};

use crate::Router;

/// By the fingerprints of the programs.
pub(crate) type KnownReads = BTreeMap<u64, (ProgramReads, Option<Arc<RoutineReads>>)>;

impl Router {
    pub(crate) async fn program_reads(
        &self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<ProgramReads, SqlError> {
        let (mut all, mut has_function_or_view) = (ProgramReads::default(), false);
        if statement.session_use().is_program {
            all = ProgramReads::of(statement.sql(), catalog);
        }
        for (kind, name) in statement.program_names(catalog) {
            for program in catalog.programs.named(name.name.as_bytes()) {
                if program.kind == kind {
                    has_function_or_view |=
                        matches!(kind, ProgramKind::Function | ProgramKind::View);
                    all = all | self.reads_of(program, catalog).await?;
                }
            }
        }
        let has_select = all.has_select_statement || *statement.kind() != Kind::Write;
        all.opens_view |= has_select && has_function_or_view && all.has_subquery;
        // The router may call the functions of a write from a query of its own.
        all.opens_view |= *statement.kind() == Kind::Write
            && !statement.session_use().is_program
            && statement.has_copies_beside_distributed_table(catalog);
        Ok(all)
    }

    pub(super) async fn copy_needs(
        &self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<CopyNeeds, SqlError> {
        let mut routines = Vec::new();
        for routine in statement.routines(catalog) {
            routines.push(self.routine_reads(routine, catalog).await?);
        }
        Ok(statement.copy_needs(catalog, &Vec::from_iter(routines.iter().map(Option::as_deref))))
    }

    /// `None` if its text is unknown.
    pub(super) async fn routine_reads(
        &self,
        routine: &Program,
        catalog: &Catalog,
    ) -> Result<Option<Arc<RoutineReads>>, SqlError> {
        Ok(self.read_text(routine, catalog).await?.1)
    }

    async fn reads_of(
        &self,
        program: &Program,
        catalog: &Catalog,
    ) -> Result<ProgramReads, SqlError> {
        if program.kind == ProgramKind::View {
            return Ok(ProgramReads { has_subquery: true, ..ProgramReads::default() });
        }
        if program.effects.needs.is_empty() && program.kind != ProgramKind::Procedure {
            return Ok(ProgramReads::default());
        }
        Ok(self.read_text(program, catalog).await?.0)
    }

    async fn read_text(
        &self,
        program: &Program,
        catalog: &Catalog,
    ) -> Result<(ProgramReads, Option<Arc<RoutineReads>>), SqlError> {
        let known = lock(&self.known_reads).get(&program.fingerprint).cloned();
        if let Some(reads) = known {
            return Ok(reads);
        }
        let show = format!("SHOW CREATE {} {}", program.kind.keyword(), program.name);
        let rows = match Box::pin(self.cluster.query(ShardId::PRIMARY, &show)).await {
            Ok(rows) => rows,
            Err(error) if error.code == code::SHARD_UNAVAILABLE => return Err(error),
            // It has been dropped, or the account may only run it.
            Err(_) => return Ok((ProgramReads::UNKNOWN, None)),
        };
        let text = rows.first().and_then(|row| row.bytes(2));
        let reads = text.map_or(ProgramReads::UNKNOWN, |text| ProgramReads::of(text, catalog));
        let routine = rows.first().zip(text).filter(|_| program.kind != ProgramKind::Trigger);
        let routine = routine.and_then(|(row, text)| RoutineReads::of(text, &row.text(1), catalog));
        let reads = (reads, routine.map(Arc::new));
        let mut known = lock(&self.known_reads);
        if known.len() >= MAX_PROGRAMS {
            known.clear();
        }
        if program.fingerprint != 0 {
            known.insert(program.fingerprint, reads.clone());
        }
        Ok(reads)
    }
}

const MAX_PROGRAMS: usize = 20_000;

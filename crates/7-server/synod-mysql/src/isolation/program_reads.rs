//! Reads the texts of a statement's programs from the server, to tell how they read their tables.

use std::collections::BTreeMap;

use synod_base::lock;
use synod_mysql_shards::Row;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{
    Catalog, Kind, Program, ProgramKind, ProgramReads, RoutineReads, Routines, ShardId, Statement,
};

use crate::Router;

/// By the fingerprints of the programs.
pub(crate) type KnownReads = BTreeMap<u64, ProgramReads>;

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
                    // The subquery of a `SET` locks the rows of its views.
                    has_function_or_view |= kind == ProgramKind::Function
                        || kind == ProgramKind::View && !matches!(statement.kind(), Kind::Set(_));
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

    /// The result is not kept, because a fingerprint does not cover a routine's parameters.
    pub(super) async fn read_routines<'c>(
        &self,
        statement: &Statement,
        catalog: &'c Catalog,
    ) -> Result<Routines<'c>, SqlError> {
        let mut routines = Vec::new();
        for routine in statement.routines(catalog) {
            let shown = self.show_create(routine).await?;
            let reads =
                shown.and_then(|row| RoutineReads::of(row.bytes(2)?, &row.text(1), catalog));
            routines.push((routine, reads));
        }
        Ok(routines)
    }

    /// Returns `None` if the program has been dropped, or the account may only run it.
    async fn show_create(&self, program: &Program) -> Result<Option<Row>, SqlError> {
        let show = format!("SHOW CREATE {} {}", program.kind.keyword(), program.name);
        match Box::pin(self.cluster.query(ShardId::PRIMARY, &show)).await {
            Err(error) if error.code == code::SHARD_UNAVAILABLE => Err(error),
            rows => Ok(rows.ok().and_then(|rows| rows.into_iter().next())),
        }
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
        let known = lock(&self.known_reads).get(&program.fingerprint).copied();
        if let Some(reads) = known {
            return Ok(reads);
        }
        let Some(shown) = self.show_create(program).await? else {
            return Ok(ProgramReads::UNKNOWN);
        };
        let text = shown.bytes(2);
        let reads = text.map_or(ProgramReads::UNKNOWN, |text| ProgramReads::of(text, catalog));
        let mut known = lock(&self.known_reads);
        if known.len() >= MAX_PROGRAMS {
            known.clear();
        }
        if program.fingerprint != 0 {
            known.insert(program.fingerprint, reads);
        }
        Ok(reads)
    }
}

const MAX_PROGRAMS: usize = 20_000;

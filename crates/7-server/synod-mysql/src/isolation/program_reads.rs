//! Reads the texts of a statement's programs from the server, to tell whether they may open a read view.

use std::collections::BTreeMap;

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Kind, Program, ProgramKind, ProgramReads, ShardId, Statement};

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
                    has_function_or_view |=
                        matches!(kind, ProgramKind::Function | ProgramKind::View);
                    all = all | self.reads_of(program, catalog).await?;
                }
            }
        }
        let has_select = all.has_select_statement || *statement.kind() != Kind::Write;
        all.opens_view |= has_select && has_function_or_view && all.has_subquery;
        Ok(all)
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
        let show = format!("SHOW CREATE {} {}", program.kind.keyword(), program.name);
        let rows = match Box::pin(self.cluster.query(ShardId::PRIMARY, &show)).await {
            Ok(rows) => rows,
            Err(error) if error.code == code::SHARD_UNAVAILABLE => return Err(error),
            // It has been dropped, or the account may only run it.
            Err(_) => return Ok(ProgramReads::UNKNOWN),
        };
        let text = rows.first().and_then(|row| row.bytes(2));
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

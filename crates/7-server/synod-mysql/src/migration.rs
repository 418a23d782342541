//! Runs DDL together with the moves of tables that it needs, so that a migration does not stop halfway.

use std::sync::Arc;

use synod_mysql_jobs::{Placement, find_placement, move_tables};
use synod_mysql_shards::Row;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Context, Distribution, Migration, Moves, ShardId};

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    pub async fn run_migration(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let (cluster, statement) = (&self.router.cluster, request.statement);
        // A job would wait for this session's locks.
        if self.shards.has_table_locks {
            return Box::pin(self.route_definition(request)).await;
        }
        let catalog = cluster.store.catalog();
        let options = statement.database_options(&catalog);
        if statement.drops_database() || options.is_some() {
            return Box::pin(self.change_database(request, options)).await;
        }
        let found =
            statement.migration(&Context { mode: self.settings.mode, ..Context::new(&catalog) })?;
        let Some(migration) = found else { return Box::pin(self.route_definition(request)).await };
        for (name, rest) in &migration.optional {
            if let Err(error) = Box::pin(self.definition_lines(name)).await {
                let mut outcome = match rest {
                    _ if error.code != code::NO_SUCH_TABLE => return Err(error),
                    Some(rest) => self.run_rewritten(rest, request).await?,
                    None => Outcome::default(),
                };
                self.add_ddl_note(error.code, error.message);
                outcome.ok.warnings += 1;
                return Ok(outcome);
            }
        }
        self.shards.release();
        let Placement { mut before, mut after, fallback, needs_stages } =
            Box::pin(find_placement(cluster, &migration, &self.settings.variables)).await?;
        if before.is_empty() && after.is_empty() {
            return Box::pin(self.route_definition(request)).await;
        }
        if needs_stages {
            return Box::pin(self.run_stages(request, &migration)).await;
        }
        let mut notes = Vec::new();
        let is_temporary = before.iter().any(|(name, to)| {
            !to.is_split() && after.get(name).is_some_and(Distribution::is_split)
        });
        match (self.move_and_note(&before, is_temporary, &mut notes).await, fallback) {
            (Err(error), Some(fallback)) if error.code == code::NOT_SUPPORTED => {
                notes.push(error.message);
                (before, after) = (fallback, Moves::new());
                self.move_for_ddl(&before, &mut notes).await?;
            }
            (result, _) => result?,
        }
        let mut result = Box::pin(self.route_definition(request)).await;
        if let Err(error) = &result {
            // Unless the statement may have had an effect, the tables go back.
            after = if is_rejection(error) { catalog.moves_back(&before) } else { Moves::new() };
        }
        // After a rename, this only removes the rule of the old name.
        let mut hidden = Vec::new();
        let shown = if migration.renames.is_empty() { &mut notes } else { &mut hidden };
        if let Err(error) = self.move_for_ddl(&after, shown).await {
            // Clients do not fetch the notes of a statement that has failed.
            if let Err(rejection) = &mut result {
                rejection.message += &format!("; {}", error.message);
            }
            notes.push(error.message);
        }
        for note in notes {
            self.add_ddl_note(code::UNKNOWN, note);
            result.iter_mut().for_each(|outcome| outcome.ok.warnings += 1);
        }
        result
    }

    pub async fn move_for_ddl(
        &mut self,
        moves: &Moves,
        notes: &mut Vec<String>,
    ) -> Result<(), SqlError> {
        self.move_and_note(moves, false, notes).await
    }

    async fn move_and_note(
        &mut self,
        moves: &Moves,
        is_temporary: bool,
        notes: &mut Vec<String>,
    ) -> Result<(), SqlError> {
        if moves.is_empty() {
            return Ok(());
        }
        self.shards.release();
        notes.push(move_tables(&self.router.cluster, moves.clone(), is_temporary).await?);
        Ok(())
    }

    pub fn add_ddl_note(&mut self, code: u16, note: String) {
        let cells = ["Note".to_owned(), code.to_string(), note];
        self.diagnostics.warnings.push(Row(cells.map(|it| Some(it.into_bytes())).into()));
    }

    /// Runs an `ALTER TABLE` in stages. If the main one is rejected, its preparation is undone.
    async fn run_stages(
        &mut self,
        request: Request<'_>,
        migration: &Migration,
    ) -> Result<Outcome, SqlError> {
        let (stages, mode) = (&migration.stages, self.settings.mode);
        let Some((table, added)) = &migration.preparation else {
            return self.run_in_steps(request, stages).await;
        };
        let (name, mut undo) = (mode.quote_name(table), Vec::new());
        for column in added {
            let column = mode.quote_name(column);
            // With `IF NOT EXISTS`, the column may not be new.
            let select = [&b"SELECT "[..], &column, b" FROM ", &name, b" LIMIT 0"].concat();
            match self.query_primary(&select).await {
                Err(error) if error.code == UNKNOWN_COLUMN => {
                    undo.push([b"DROP COLUMN ", &column[..]].concat());
                }
                result => drop(result?),
            }
        }
        let before = self.definition_lines(table).await?;
        self.run_rewritten(&stages[0], request).await?;
        let prepared = self.definition_lines(table).await?;
        for line in before.iter().filter(|line| line.starts_with(b"CONSTRAINT ")) {
            undo.extend((!prepared.contains(line)).then(|| [b"ADD ", &line[..]].concat()));
        }
        let mut error = match self.run_in_steps(request, &stages[1..]).await {
            Err(error) if !error.message.contains(IN_STEPS) && !undo.is_empty() => error,
            result => return result,
        };
        if is_rejection(&error) {
            let undo = [&b"ALTER TABLE "[..], &name, b" ", &undo.join(&b',')].concat();
            match self.run_rewritten(&undo, request).await {
                Ok(_) => return Err(error),
                Err(other) => error.message += &format!("; undoing it failed: {}", other.message),
            }
        }
        Err(after_step(error, &stages[0]))
    }

    /// The lines of `SHOW CREATE TABLE`, as the session would write them.
    pub async fn definition_lines(&mut self, table: &str) -> Result<Vec<Vec<u8>>, SqlError> {
        let show = [b"SHOW CREATE TABLE ", &self.settings.mode.quote_name(table)[..]].concat();
        let rows = self.query_primary(&show).await?;
        let text = rows.first().and_then(|row| row.bytes(1)).unwrap_or_default();
        let lines = text.split(|byte| *byte == b'\n');
        Ok(lines
            .map(|line| line.strip_suffix(b",").unwrap_or(line).trim_ascii().to_vec())
            .collect())
    }

    /// Starts no transaction.
    async fn query_primary(&mut self, sql: &[u8]) -> Result<Vec<Row>, SqlError> {
        let catalog = self.router.cluster.store.catalog();
        let mut variables = self.settings.variables.clone();
        Arc::make_mut(&mut variables).insert("autocommit".into(), "1".into());
        self.shards.acquire(&catalog, ShardId::PRIMARY, &variables).await?.query(sql).await
    }

    /// Runs statements that together have the effect of the client's.
    pub async fn run_in_steps(
        &mut self,
        request: Request<'_>,
        steps: &[Vec<u8>],
    ) -> Result<Outcome, SqlError> {
        let (mut outcome, mut warnings) = (Outcome::default(), Vec::new());
        for (index, step) in steps.iter().enumerate() {
            outcome = self.run_rewritten(step, request).await.map_err(|error| match index {
                0 => error,
                _ => after_step(error, &steps[index - 1]),
            })?;
            warnings.append(&mut self.diagnostics.warnings);
        }
        outcome.ok.warnings = warnings.len().try_into().unwrap_or(u16::MAX);
        self.diagnostics.warnings = warnings;
        Ok(outcome)
    }
}

/// Whether the statement is known to have had no effect.
fn is_rejection(error: &SqlError) -> bool {
    !matches!(error.code, code::SHARD_UNAVAILABLE | code::UNKNOWN)
}

fn after_step(error: SqlError, step: &[u8]) -> SqlError {
    let message = format!("{}{IN_STEPS}{}", error.message, String::from_utf8_lossy(step));
    SqlError { message, ..error }
}

const IN_STEPS: &str = "; the statement ran in steps, and has taken effect up to: ";
const UNKNOWN_COLUMN: u16 = 1054;

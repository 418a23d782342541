//! Runs DDL together with the moves of tables that it needs, so that a migration does not stop halfway.

use synod_mysql_jobs::{Placement, find_placement, move_tables};
use synod_mysql_shards::Row;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Context, Migration, Moves};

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
        self.shards.release();
        let Placement { mut before, mut after, fallback, needs_stages } =
            Box::pin(find_placement(cluster, &migration, &self.settings.variables)).await?;
        if before.is_empty() {
            return Box::pin(self.run_placed(request, &migration)).await;
        }
        if needs_stages {
            return self.run_in_steps(request, &migration.stages).await;
        }
        let mut notes = Vec::new();
        match (self.move_for_ddl(&before, &mut notes).await, fallback) {
            (Err(error), Some(fallback)) if error.code == code::NOT_SUPPORTED => {
                notes.push(error.message);
                (before, after) = (fallback, Moves::new());
                self.move_for_ddl(&before, &mut notes).await?;
            }
            (result, _) => result?,
        }
        let mut result = Box::pin(self.run_placed(request, &migration)).await;
        if let Err(error) = &result {
            after.clear();
            // Unless the statement may have had an effect, the tables go back.
            if migration.steps.is_empty()
                && !matches!(error.code, code::SHARD_UNAVAILABLE | code::UNKNOWN)
            {
                for name in before.keys() {
                    after.insert(name.clone(), catalog.distribution(name).clone());
                }
            }
        }
        // After a rename, this only removes the rule of the old name.
        let mut hidden = Vec::new();
        let shown = if migration.renames.is_empty() { &mut notes } else { &mut hidden };
        if let Err(error) = self.move_for_ddl(&after, shown).await {
            notes.push(error.message);
        }
        for note in notes {
            let cells = ["Note".to_owned(), code::UNKNOWN.to_string(), note];
            self.diagnostics.warnings.push(Row(cells.map(|it| Some(it.into_bytes())).into()));
            result.iter_mut().for_each(|outcome| outcome.ok.warnings += 1);
        }
        result
    }

    async fn move_for_ddl(
        &mut self,
        moves: &Moves,
        notes: &mut Vec<String>,
    ) -> Result<(), SqlError> {
        if moves.is_empty() {
            return Ok(());
        }
        self.shards.release();
        notes.push(move_tables(&self.router.cluster, moves.clone()).await?);
        Ok(())
    }

    async fn run_placed(
        &mut self,
        request: Request<'_>,
        migration: &Migration,
    ) -> Result<Outcome, SqlError> {
        match migration.steps.is_empty() {
            true => self.route_definition(request).await,
            false => self.run_in_steps(request, &migration.steps).await,
        }
    }

    /// Runs statements that together have the effect of the client's.
    pub async fn run_in_steps(
        &mut self,
        request: Request<'_>,
        steps: &[Vec<u8>],
    ) -> Result<Outcome, SqlError> {
        let (mut outcome, mut warnings) = (Outcome::default(), Vec::new());
        for (index, step) in steps.iter().enumerate() {
            outcome = self.run_rewritten(step, request).await.map_err(|mut error| {
                if index > 0 {
                    error.message += "; the statement ran in steps, and has taken effect up to: ";
                    error.message += &String::from_utf8_lossy(&steps[index - 1]);
                }
                error
            })?;
            warnings.append(&mut self.diagnostics.warnings);
        }
        outcome.ok.warnings = warnings.len().try_into().unwrap_or(u16::MAX);
        self.diagnostics.warnings = warnings;
        Ok(outcome)
    }
}

//! Keeps each row of a table that follows its parent on the shard of an existing parent row.
//!
//! An insert finds the shard of each parent row, and plans again. The rows that it finds get the shared lock
//! that the foreign key would take anyway. A probe first rules out the shards without one, where that read
//! would lock a gap.

use std::mem::replace;

use synod_mysql_wire::{Format, SqlError};
use synod_sql::{
    Catalog, Context, ForeignKey, MAX_LOOKUP_KEYS, Parent, ParentShards, Plan, Query, ShardId,
    Statement,
};

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;
use crate::unique::{shared_lock, with_suffix};

impl Session<'_> {
    /// Whether the statement runs with `foreign_key_checks` although the session has turned them off, as a
    /// dump does. [`Self::check_followers`] would refuse it otherwise.
    pub fn forces_key_checks(&self, statement: &Statement) -> bool {
        if self.checks_foreign_keys() {
            return false;
        }
        let catalog = self.router.cluster.store.catalog();
        statement.only_adds_rows(&catalog) && statement.indirect_key_to_check(&catalog).is_some()
    }

    /// Fails if the statement could remove rows that others follow, and no server would prevent that.
    pub async fn check_followers(&mut self, statement: &Statement) -> Result<(), SqlError> {
        let (catalog, mode) = (self.router.cluster.store.catalog(), self.settings.mode);
        if !self.checks_foreign_keys()
            && let Some(ForeignKey { name, child, .. }) = statement.indirect_key_to_check(&catalog)
        {
            return Err(SqlError::refused(format_args!(
                "only the foreign key `{name}` keeps the rows of `{child}` with the parents that they follow; \
                 turn on `foreign_key_checks`"
            )));
        }
        for (name, table) in statement.unprotected_followers(&catalog, self.checks_foreign_keys()) {
            let key = mode.quote_name(table.distribution.key().map_or("", AsRef::as_ref));
            let rows = [&*mode.quote_name(name), b" WHERE ", &key, b" IS NOT NULL"].concat();
            let select = [b"SELECT 1 FROM ", &*rows, b" LIMIT 1 FOR UPDATE"].concat();
            if Box::pin(self.capture_text(&select)).await?.row_count > 0 {
                return Err(SqlError::refused(format_args!(
                    "no foreign key is checked, so rows of `{name}` could lose the parents that they follow; \
                     turn on `foreign_key_checks`, or first empty `{name}`"
                )));
            }
        }
        Ok(())
    }

    pub fn checks_foreign_keys(&self) -> bool {
        self.settings.variables.get("foreign_key_checks").is_none_or(|value| value != "0")
    }

    /// `version` must pass the shards' fences.
    pub async fn insert_children(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        version: u64,
        parent: &Parent,
        keys: Vec<Vec<u8>>,
    ) -> Result<Outcome, SqlError> {
        // The locks must last until the rows are written.
        let unit =
            if self.shards.transaction.is_none() { Some(self.begin_unit().await?) } else { None };
        let variables = self.unit_variables(false);
        let variables = replace(&mut self.settings.variables, variables);
        let result = async {
            let parents = Box::pin(self.find_parents(context, version, parent, keys)).await?;
            let context = Context { parents: Some(&parents), ..*context };
            let Plan::Write(write) = request.statement.plan(&context)? else {
                return Box::pin(self.write_rows(request, &context, version)).await;
            };
            let checks = write.unique_checks.iter().flat_map(|check| &check.queries);
            for shard in Vec::from_iter(write.queries.iter().chain(checks).map(|query| query.shard))
            {
                self.acquire_fenced(context.catalog, shard, version).await?;
            }
            Box::pin(self.write(request, &context, version, &write)).await
        }
        .await;
        self.settings.variables = variables;
        match unit {
            Some(unit) => self.end_unit(unit, result).await,
            None => result,
        }
    }

    async fn find_parents(
        &mut self,
        context: &Context<'_>,
        version: u64,
        parent: &Parent,
        keys: Vec<Vec<u8>>,
    ) -> Result<ParentShards, SqlError> {
        let (catalog, mut shards) = (context.catalog, parent.rule.shards());
        let schema = catalog.tables.get(&parent.table).and_then(|table| table.schema.as_ref());
        schema.map_or(Ok(()), |schema| parent.check_unique_in(schema))?;
        // A transaction that stays on one shard then asks no other, and a shard that is down is asked last.
        shards.sort_by_cached_key(|shard| {
            (!self.shards.holds(*shard), !self.router.cluster.is_healthy(catalog, *shard))
        });
        let mut found = ParentShards::from_iter(keys.into_iter().map(|key| (key, None)));
        // A row may move to a shard that has been asked already. A table that was dropped has none.
        for shard in shards.repeat(if schema.is_some() { 2 } else { 0 }) {
            let missing = Vec::from_iter(
                found.iter().filter(|(_, at)| at.is_none()).map(|(key, _)| key.clone()),
            );
            for batch in missing.chunks(MAX_LOOKUP_KEYS) {
                self.acquire_fenced(catalog, shard, version).await?;
                for key in self.lock_parents(catalog, shard, parent, batch).await? {
                    found.insert(key, Some(shard));
                }
            }
        }
        let mut followers = catalog.followers(&parent.table).map(|(name, _)| &catalog.tables[name]);
        let is_checked = self.checks_foreign_keys()
            && followers.all(|table| table.schema.is_none() || catalog.has_key_to_parent(table));
        if !is_checked && found.values().any(Option::is_none) {
            return Err(SqlError::refused(format_args!(
                "a row's shard is that of its parent in `{}`, which is missing; insert the parents first, \
                 or load the rows before you split the tables",
                parent.table
            )));
        }
        Ok(found)
    }

    /// Returns the keys that the shard has.
    async fn lock_parents(
        &mut self,
        catalog: &Catalog,
        shard: ShardId,
        parent: &Parent,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Vec<u8>>, SqlError> {
        let mode = self.settings.mode;
        let (statement, _) = Statement::parse(b"SELECT 1 FOR UPDATE", catalog, mode)?;
        let request = Request { statement: &statement, parameters: &[], format: Format::Text };
        let sql = parent.lookup(&mode.quote_name(&parent.table), keys, mode);
        let query = Query { shard, sql: sql.into(), parameters: None };
        if self.locks_gaps() && !self.probe(request, catalog, &query).await? {
            return Ok(Vec::new());
        }
        let rows = self.read_rows(request, &with_suffix(&query, shared_lock(catalog))).await?;
        Ok(rows
            .iter()
            .filter_map(|row| row.bytes(0))
            .flat_map(|row| Parent::found(row, keys))
            .cloned()
            .collect())
    }
}

//! Locks the rows that a locking query names, before the transaction takes its snapshot.
//!
//! A server locks such a row before it reads the query's other tables, which therefore show the commit of the
//! lock's last holder. A query names a table's rows if its whole `WHERE` is about that table, or if the
//! shards' `EXPLAIN` shows a lookup by a unique key.

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Context, Fetch, Gather, GatherOptions, Gathering};

use super::run::Run;
use crate::cursor::QUERY_INTERRUPTED;
use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    /// Returns whether the query will lock no other rows. The session must be in a transaction.
    ///
    /// On MySQL, finding the rows needs second connections. With `is_optional`, it returns false if that
    /// fails, and the caller must then run the query before it opens the views.
    pub async fn lock_named_rows(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        is_optional: bool,
    ) -> Result<bool, SqlError> {
        self.reads.shards = Some(context.catalog.shards.keys().copied().collect());
        self.reads.precedes_views = true;
        let may_skip = is_optional && self.describing_opens_view();
        let result = Run::new(self, request, context, "").lock_named_rows(context, may_skip).await;
        (self.reads.shards, self.reads.precedes_views) = (None, false);
        result
    }
}

impl Run<'_, '_> {
    async fn lock_named_rows(
        &mut self,
        context: &Context<'_>,
        may_skip: bool,
    ) -> Result<bool, SqlError> {
        let (fetches, has_all) = match self.find_named_rows(context).await {
            Err(error) if may_skip && error.code != QUERY_INTERRUPTED => return Ok(false),
            found => found?,
        };
        for fetch in fetches {
            self.fetch(&fetch, u64::MAX).await?;
        }
        Ok(has_all)
    }

    /// Returns the queries that lock the rows, and whether the statement locks no others.
    async fn find_named_rows(
        &mut self,
        context: &Context<'_>,
    ) -> Result<(Vec<Fetch>, bool), SqlError> {
        let schemas = self.describe_tables(false).await?;
        let options = GatherOptions { schemas, ..GatherOptions::default() };
        let gather = Gather { reason: String::new(), whole_tables: Vec::new() };
        // The shards may be able to run a query that cannot be gathered. If not, the query reports why.
        let Ok(mut gathering) = Gathering::new(self.request.statement, context, &gather, &options)
        else {
            return Ok((Vec::new(), false));
        };
        self.read_variables(&mut gathering).await?;
        let (mut fetches, mut named_count) = (Vec::new(), 0);
        for at in gathering.filtered_locks() {
            let is_named = match gathering.estimate_query(at) {
                Some(estimate) if !gathering.selects_exactly(at) => {
                    self.is_lookup(&estimate).await?
                }
                estimate => estimate.is_some(),
            };
            if is_named {
                fetches.extend(gathering.fetches(at, u64::MAX));
                named_count += 1;
            }
        }
        Ok((fetches, named_count > 0 && gathering.locked_table_count() == Some(named_count)))
    }

    async fn is_lookup(&mut self, estimate: &Fetch) -> Result<bool, SqlError> {
        let mut plans = match self.explain(estimate).await {
            // The table is a temporary one, whose rows no other session locks.
            Err(error) if error.code == code::NO_SUCH_TABLE => return Ok(false),
            plans => plans?,
        };
        let position = plans.columns.iter().position(|column| column.name == b"type");
        let position = position.ok_or_else(SqlError::malformed)?;
        while let Some(plan) = plans.next_row()? {
            // A lookup that finds no row has no type.
            if plan[position].is_some_and(|access| access != b"const") {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

//! Checks a write that visits several shards in turn without gap locks.
//!
//! A row can move to a shard that the write has passed, or be added to a copy that it has yet to reach.

use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, Changes, Origin, Statement, Write};

use super::Check;
use crate::session::Session;

pub(crate) struct WriteCheck {
    pub check: Check,
    /// It changes copies, and reads only the rows that it locks. Other commits then matter only if they make
    /// the copies match different numbers of rows.
    pub compares_copies: bool,
}

impl Session<'_> {
    /// Precedes the write, in its transaction.
    pub async fn start_write_check(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        write: &Write<'_>,
    ) -> Result<Option<WriteCheck>, SqlError> {
        let reads_tables = statement.has_several_tables();
        // The router's own writes name rows that it has locked.
        if self.locks_gaps()
            || self.shards.has_table_locks
            || statement.origin() != Origin::Client
            || write.queries.len() + write.guards.len() < 2
            || statement.inserts_rows() && !reads_tables
        {
            return Ok(None);
        }
        let relevant = match write.is_copied || statement.has_plain_read(catalog) {
            true => Changes::writes(statement.table_bits(catalog)),
            false => Changes::moves(statement.table_bits(catalog)),
        };
        let check = Box::pin(self.start_check(relevant, false)).await?;
        Ok(Some(WriteCheck { check, compares_copies: write.is_copied && !reads_tables }))
    }
}

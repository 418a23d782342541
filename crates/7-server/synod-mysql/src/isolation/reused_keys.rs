//! Notices that a transaction writes a primary key which its snapshot has on another shard.
//!
//! One server would hide the snapshot's row behind the write. Here both would be visible, so later plain
//! reads of the table must fail. The commits that have taken the key from one shard to the other need no
//! decision, so only the keys themselves can tell.
//!
//! The keys that a cascade, a join or an upsert changes cannot be read without taking further locks. After
//! such a write, a plain read fails if a decision has moved any row of the table (`moved_followers.rs`).

use std::collections::BTreeMap;

use synod_mysql_shards::Head;
use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, Context, Query, Sql, Write};

use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    /// Precedes a write. Looks on the other shards for the rows that it matches and the snapshot lacks.
    pub async fn check_matched_keys(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        write: &Write<'_>,
    ) -> Result<(), SqlError> {
        let new_rows = request.statement.new_rows(context, write);
        if let Some(moves) = self.moved_followers() {
            moves.record_unread(request.statement.unread_tables(context, new_rows.is_some()));
        }
        let Some(new_rows) = new_rows else { return Ok(()) };
        for query in &new_rows.queries {
            let Some(keys) = self.read_new_keys(request, query).await? else {
                self.record_reused_key(request, context.catalog);
                return Ok(());
            };
            for batch in keys.chunks(LOOKUP_KEYS) {
                let (lookup, variables) = (new_rows.lookup(batch), self.settings.variables.clone());
                for shard in new_rows.shards.iter().filter(|shard| **shard != query.shard) {
                    if self.shards.finds_in_view(*shard, &variables, &lookup).await? {
                        self.record_reused_key(request, context.catalog);
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Follows a write. Looks for a primary key that it has assigned, and that two shards now show.
    pub async fn check_assigned_keys(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        write: &Write<'_>,
    ) -> Result<(), SqlError> {
        let checks = write.unique_checks.iter().filter(|check| check.key_name == "PRIMARY");
        for check in checks {
            let mut owners = BTreeMap::new();
            for query in &check.queries {
                for key in self.read_rows(request, query).await? {
                    if *owners.entry(key).or_insert(query.shard) != query.shard {
                        self.record_reused_key(request, catalog);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the matched keys that the snapshot lacks, or `None` if they are too many to look up.
    async fn read_new_keys(
        &mut self,
        request: Request<'_>,
        query: &Query<'_>,
    ) -> Result<Option<Vec<Sql>>, SqlError> {
        self.send(request, query).await?;
        let (connection, mut keys, mut bytes) = (self.shards.get(query.shard), Vec::new(), 0);
        let Head::Columns(columns) = connection.read_head().await? else {
            return Err(SqlError::malformed());
        };
        while let Some(row) = connection.read_row().await? {
            if let [Some(key)] = request.format.split(&columns, row)?[..] {
                bytes += key.len() + size_of::<Sql>();
                keys.extend((bytes <= MAX_NEW_KEY_BYTES).then(|| key.to_vec()));
            }
        }
        Ok((bytes <= MAX_NEW_KEY_BYTES).then_some(keys))
    }

    fn record_reused_key(&mut self, request: Request<'_>, catalog: &Catalog) {
        if let Some(moves) = self.moved_followers() {
            moves.record_reused_key(request.statement.table_bits(catalog));
        }
    }
}

const LOOKUP_KEYS: usize = 500;
const MAX_NEW_KEY_BYTES: usize = 4 << 20;

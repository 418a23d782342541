//! Runs `DROP DATABASE` and `CREATE DATABASE` for the database that clients see.
//!
//! Every connection to a shard uses the shard's database, so that must never be missing. `DROP` therefore
//! empties it, and `CREATE` accepts an empty one.

use std::sync::Arc;

use synod_mysql_wire::{OkPacket, SqlError, code};
use synod_sql::ShardId;

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    /// `options` are those of a `CREATE`.
    pub async fn change_database(
        &mut self,
        request: Request<'_>,
        options: Option<Vec<u8>>,
    ) -> Result<Outcome, SqlError> {
        let mut steps = self.first_column(DROPS).await?;
        let mut affected_rows = steps.len() as u64;
        if request.statement.drops_database() {
            if !self.first_column(OUTSIDE_CHILDREN).await?.is_empty() {
                let message = "a foreign key of another database refers to this one".to_owned();
                return Err(SqlError { code: ROW_IS_REFERENCED, state: *b"23000", message });
            }
            // First, because this fails if a shard is down.
            let defaults = self.first_column(RESET).await?;
            steps.splice(..0, defaults);
        } else if !steps.is_empty() {
            return Box::pin(self.route(request)).await;
        }
        if let Some(options) = options {
            affected_rows = 1;
            if !options.is_empty() {
                let alter = [&b"ALTER DATABASE "[..], &options[..]].concat();
                // Invalid options must fail before anything is dropped.
                steps.insert(steps.len().min(1), alter);
            }
        }
        let own = self.settings.variables.clone();
        Arc::make_mut(&mut self.settings.variables).insert("foreign_key_checks".into(), "0".into());
        let result = self.drop_objects(request, &steps).await;
        self.settings.variables = own;
        result
            .map(|()| Outcome { ok: OkPacket { affected_rows, ..OkPacket::default() }, rows: None })
    }

    async fn drop_objects(
        &mut self,
        request: Request<'_>,
        steps: &[Vec<u8>],
    ) -> Result<(), SqlError> {
        self.run_in_steps(request, steps).await?;
        // A temporary table has hidden these.
        if request.statement.drops_database() {
            let rest = self.first_column(DROPS).await?;
            self.run_in_steps(request, &rest).await?;
            if !self.first_column(DROPS).await?.is_empty() {
                let message =
                    "the database was only partly emptied; use SET NAMES utf8mb4, and try again";
                return Err(SqlError::new(code::UNKNOWN, message));
            }
        }
        Ok(())
    }

    async fn first_column(&mut self, sql: &str) -> Result<Vec<Vec<u8>>, SqlError> {
        let catalog = self.router.cluster.store.catalog();
        let primary =
            self.shards.acquire(&catalog, ShardId::PRIMARY, &self.settings.variables).await?;
        let rows = primary.query_completely(sql).await?;
        Ok(rows.iter().filter_map(|row| row.bytes(0)).map(<[u8]>::to_vec).collect())
    }
}

/// The limits override `sql_select_limit`.
const DROPS: &str = "SELECT CONCAT('DROP ', kind, ' IF EXISTS `', REPLACE(name, '`', '``'), '`') FROM ( \
    SELECT IF(TABLE_TYPE = 'VIEW', 'VIEW', 'TABLE') AS kind, TABLE_NAME AS name \
    FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND TABLE_TYPE <> 'TEMPORARY' \
    UNION ALL SELECT ROUTINE_TYPE, ROUTINE_NAME FROM information_schema.ROUTINES \
    WHERE ROUTINE_SCHEMA = DATABASE() \
    UNION ALL SELECT 'EVENT', EVENT_NAME FROM information_schema.EVENTS \
    WHERE EVENT_SCHEMA = DATABASE() \
    ) AS objects ORDER BY kind = 'TABLE' LIMIT 18446744073709551615";
const OUTSIDE_CHILDREN: &str = "SELECT 1 FROM information_schema.REFERENTIAL_CONSTRAINTS \
    WHERE UNIQUE_CONSTRAINT_SCHEMA = DATABASE() AND CONSTRAINT_SCHEMA <> DATABASE() \
    AND @@foreign_key_checks LIMIT 1";
const RESET: &str = "SELECT CONCAT('ALTER DATABASE COLLATE ', @@collation_server) LIMIT 1";
const ROW_IS_REFERENCED: u16 = 1451;

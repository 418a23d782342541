//! Shows the `AUTO_INCREMENT` counters of distributed tables, which are in the store.
//!
//! The primary shard knows only the IDs of its own rows. A table that is restored from a dump with that
//! counter would reuse the IDs of rows that were deleted on other shards.

use synod_mysql_jobs::with_next_id;
use synod_mysql_wire::{Format, SqlError};
use synod_sql::{ColumnSchema, Distribution};

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    /// Runs `SHOW CREATE TABLE` or `SHOW TABLE STATUS`.
    pub async fn show_next_ids(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let mut result = self.capture(request).await?;
        let (columns, store) = (result.columns.clone(), &self.router.cluster.store);
        let catalog = store.catalog();
        let has_counter = |name: &str| {
            let columns =
                catalog.tables.get(name).and_then(|table| Some(&table.schema.as_ref()?.columns));
            *catalog.distribution(name) != Distribution::Unsharded
                && columns.is_some_and(|all| all.iter().any(ColumnSchema::is_auto_increment))
        };
        let position = columns.iter().position(|column| column.name == b"Auto_increment");
        self.client.write_head(&columns, self.status());
        while let Some(mut row) = result.next_row()? {
            let (name, at) =
                (self.settings.mode.decode(row[0].unwrap_or_default()), position.unwrap_or(1));
            let mut value = None;
            if has_counter(&name) {
                let next_id = store.next_id(&name).await?;
                value = match (position, request.format) {
                    (None, _) => with_next_id(row[at].unwrap_or_default(), next_id),
                    (_, Format::Text) => Some(next_id.to_string().into_bytes()),
                    (_, Format::Binary) => Some(next_id.to_le_bytes().to_vec()),
                };
            }
            row[at] = value.as_deref().or(row[at]);
            self.client.write_row(&request.format.join(&columns, &row)).await?;
        }
        Ok(Outcome { ok: result.ok, rows: Some(result.row_count) })
    }
}

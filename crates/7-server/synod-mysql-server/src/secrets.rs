//! Stores the shards' URLs, which contain passwords, as rows of a table.
//!
//! Rows are replicated and backed up like keys, but no range read, watch or key input of a job reaches them.

use futures_util::future::BoxFuture;
use synod_mysql_shards::Secrets;
use synod_mysql_wire::{SqlError, code};
use synod_protocol::outside::OutsideGate;
use synod_tables::{Router, Settings, TableError, Tables};

/// The server lets only root access this table, whatever other roles grant.
pub const SECRETS_TABLE: &str = synod_base::secret_tables::SQL_SECRETS;

pub(crate) struct SecretsTable(pub Router);

impl Secrets for SecretsTable {
    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>, SqlError>> {
        Box::pin(async move {
            match self.0.get_row(SECRETS_TABLE, name).await {
                Ok(value) => Ok(value.map(|value| String::from_utf8_lossy(&value).into_owned())),
                Err(TableError::NoSuchTable(_)) => Ok(None),
                Err(error) => Err(unavailable(error)),
            }
        })
    }

    fn put<'a>(&'a self, name: &'a str, value: &'a str) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            create_table(&self.0).await.map_err(unavailable)?;
            self.0.put_row(SECRETS_TABLE, name, value.to_owned()).await.map_err(unavailable)
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            match self.0.delete_row(SECRETS_TABLE, name).await {
                Ok(()) | Err(TableError::NoSuchTable(_)) => Ok(()),
                Err(error) => Err(unavailable(error)),
            }
        })
    }
}

/// Every connection to a shard needs its URL, so withholding that keeps a restored copy off the shards.
pub(crate) struct GatedSecrets {
    pub table: SecretsTable,
    pub outside: OutsideGate,
}

impl Secrets for GatedSecrets {
    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>, SqlError>> {
        Box::pin(async move {
            admit(&self.outside).await?;
            self.table.get(name).await
        })
    }

    fn put<'a>(&'a self, name: &'a str, value: &'a str) -> BoxFuture<'a, Result<(), SqlError>> {
        self.table.put(name, value)
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), SqlError>> {
        self.table.delete(name)
    }
}

/// Passes the gate, or returns its refusal as MySQL clients get it.
pub(crate) async fn admit(outside: &OutsideGate) -> Result<(), SqlError> {
    outside.admit().await.map_err(|refusal| SqlError::new(code::SHARD_UNAVAILABLE, refusal.reason))
}

/// Succeeds if it exists.
pub(crate) async fn create_table(tables: &Router) -> Result<(), TableError> {
    let settings = Settings { replicas: REPLICAS, ..Settings::default() };
    match tables.create_table(SECRETS_TABLE, settings).await {
        Ok(_) | Err(TableError::Exists(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

fn unavailable(error: TableError) -> SqlError {
    SqlError::new(code::SHARD_UNAVAILABLE, format!("cannot access the shards' URLs: {error}"))
}

/// Limited by the number of nodes. A cluster of five must tolerate two failures here too.
const REPLICAS: u32 = 5;

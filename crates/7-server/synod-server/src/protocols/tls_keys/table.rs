//! The rows of the table of TLS keys, which only root can read. The first write creates it.

use axum::http::StatusCode;
use bytes::Bytes;
use synod_base::FormatVersion;
use synod_base::secret_tables::TLS_KEYS;
use synod_protocol::objects::ObjectError;
use synod_tables::{Expect, Router, Settings, TableError, Tables, Txn};

#[derive(Clone)]
pub(super) struct KeyTable(pub Router);

impl KeyTable {
    pub async fn get(&self, name: &str) -> Result<Option<Bytes>, ObjectError> {
        match Box::pin(self.0.get_row(TLS_KEYS, name)).await {
            Err(TableError::NoSuchTable(_)) => Ok(None),
            row => row.map_err(failed),
        }
    }

    /// Returns false if the row is no longer as it was `found`.
    pub async fn swap(
        &self,
        name: &str,
        found: Option<Bytes>,
        value: String,
    ) -> Result<bool, ObjectError> {
        if found.is_none() {
            Box::pin(self.create()).await.map_err(failed)?;
        }
        let txn = Txn::default().when(name, found.map_or(Expect::Absent, Expect::Value));
        Ok(Box::pin(self.0.transact(TLS_KEYS, txn.put(name, value)))
            .await
            .map_err(failed)?
            .succeeded)
    }

    async fn create(&self) -> Result<(), TableError> {
        // An older node would let other users than root read it.
        self.0.require_format(FormatVersion::V4, "the mesh and ACME").await?;
        let settings = Settings { replicas: REPLICAS, ..Settings::default() };
        match self.0.create_table(TLS_KEYS, settings).await {
            Err(TableError::Exists(_)) => Ok(()),
            created => created.map(drop),
        }
    }
}

fn failed(error: TableError) -> ObjectError {
    let status = match error {
        TableError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    ObjectError::new(status, error.to_string())
}

/// Limited by the number of nodes.
const REPLICAS: u32 = 5;

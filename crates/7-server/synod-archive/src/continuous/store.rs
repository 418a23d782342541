//! [`ChainStore`]: a location as the shipper uses it, with the blocking calls on other threads.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use synod_recovery::{Listing, LogFile, LogHeader, LogName, LogStore, ShipError};
use tokio::task::spawn_blocking;

use super::Chains;
use crate::encryption::{BackupKey, KeyId};
use crate::error::BackupError;
use crate::location::Location;

/// It refuses to write once the key file has changed, because a chain has one key.
pub struct ChainStore {
    chains: Arc<Chains>,
    location: String,
    key_file: Option<PathBuf>,
    key_id: KeyId,
}

impl ChainStore {
    /// Reads the key, and opens the location.
    pub async fn open(location: &str, key_file: Option<PathBuf>) -> Result<Self, ShipError> {
        let name = location.to_owned();
        let open = move || {
            let key = read_key(key_file.as_ref())?;
            let key_id = KeyId::of(key.as_ref());
            let chains = Arc::new(Chains::open(Location::open(&name)?.with_key(key))?);
            Ok(ChainStore { chains, location: name, key_file, key_id })
        };
        run(location, open).await
    }

    /// Runs blocking calls on another thread.
    pub async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Chains) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, ShipError> {
        let chains = self.chains.clone();
        run(&self.location, move || work(&chains)).await
    }

    /// The key that it was opened with.
    #[must_use]
    pub fn key(&self) -> Option<BackupKey> {
        self.chains.location.key.clone()
    }
}

impl LogStore for ChainStore {
    fn key_id(&self) -> String {
        self.key_id.to_string()
    }

    async fn list(&self, after: String) -> Result<Listing, ShipError> {
        self.call(move |chains| chains.list(&after)).await
    }

    async fn header(&self, name: LogName) -> Result<Option<LogHeader>, ShipError> {
        self.call(move |chains| match chains.read_log(&name) {
            Ok(file) => Ok(Some(file.header)),
            Err(BackupError::Io(error)) if error.kind() != io::ErrorKind::NotFound => {
                Err(BackupError::Io(error))
            }
            Err(error) => {
                tracing::warn!("cannot continue after the log file {name}: {error}");
                Ok(None)
            }
        })
        .await
    }

    async fn put(&self, name: LogName, file: LogFile) -> Result<u64, ShipError> {
        let (key_file, key_id) = (self.key_file.clone(), self.key_id.clone());
        self.call(move |chains| {
            if KeyId::of(read_key(key_file.as_ref())?.as_ref()) != key_id {
                return Err(io::Error::other("the key in --backup-key-file has changed").into());
            }
            chains.write_log(&name, &file)
        })
        .await
    }
}

fn read_key(path: Option<&PathBuf>) -> io::Result<Option<BackupKey>> {
    let key = path.map(|path| BackupKey::read(path)).transpose();
    key.map_err(|why| io::Error::other(format!("--backup-key-file: {why}")))
}

async fn run<T: Send + 'static>(
    location: &str,
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, ShipError> {
    let result =
        spawn_blocking(work).await.unwrap_or_else(|error| Err(BackupError::Io(error.into())));
    result.map_err(|error| ShipError::Location(format!("{location}: {error}")))
}

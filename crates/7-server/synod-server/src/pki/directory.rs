//! The files in `DATA/pki`, which only the node's user can read. A certificate shares a file with its key, so
//! that one rename replaces both.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::PkiError;

#[derive(Clone)]
pub(super) struct Directory(PathBuf);

impl Directory {
    pub fn of(data: &Path) -> Self {
        Directory(data.join(NAME))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// `None` if the file does not exist.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>, PkiError> {
        match fs::read(self.path(name)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(PkiError::File { path: self.path(name), source }),
        }
    }

    /// Replaces the file atomically and durably.
    pub fn write(&self, name: &str, text: &str) -> Result<(), PkiError> {
        let (path, temporary) = (self.path(name), self.path(&format!("{name}.new")));
        let write = || -> io::Result<()> {
            let client = self.path("client");
            DirBuilder::new().recursive(true).mode(0o700).create(&client)?;
            let mut file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            client.ancestors().take(3).try_for_each(|directory| File::open(directory)?.sync_all())
        };
        write().map_err(|source| PkiError::File { path: path.clone(), source })
    }
}

pub(crate) const NAME: &str = "pki";
pub(super) const KEY: &str = "authority.key";
pub(super) const FIRST_TOKEN: &str = "join-token";
pub(super) const SERVER: &str = "server.pem";
pub(super) const PEER: &str = "peer.pem";
pub(super) const PEER_CA: &str = "peer-ca.pem";
pub(super) const CLIENT: &str = "client/client.pem";
pub(super) const CLIENT_CA: &str = "client/ca.pem";
pub(super) const CLIENT_CONFIG: &str = "client/config.toml";

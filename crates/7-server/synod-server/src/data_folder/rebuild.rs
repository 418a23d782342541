//! The files for rebuilding a data directory in place: a record of the rebuild in progress, so that it
//! continues after a crash, and the peers' addresses, which corrupt files could not provide.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::{DataFolder, DirectoryIds, Identity, sync_dir, wal_dir, wal_label, write_durably};
use crate::error::FolderError;

/// Why a data directory is rebuilt.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rebuild {
    /// Its files are corrupt, so it joins its cluster as a new member.
    Repair,
    /// Its cluster has lost its majority, so it becomes a new cluster.
    Recovery,
}

/// The member whose state is discarded. It outlives `identity.toml`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FormerMember {
    /// Hexadecimal.
    pub member_id: String,
    pub name: String,
    pub cluster_token: String,
    pub peer_urls: Vec<String>,
    /// A start found the damage, so another one finds it too if it is still there.
    #[serde(default)]
    pub found_at_start: bool,
}

impl From<&Identity> for FormerMember {
    fn from(identity: &Identity) -> Self {
        let Identity { node, name, cluster_token, peer_urls, .. } = identity.clone();
        FormerMember {
            member_id: node.to_string(),
            name,
            cluster_token,
            peer_urls,
            found_at_start: false,
        }
    }
}

impl Rebuild {
    pub(crate) fn file_name(self) -> &'static str {
        match self {
            Rebuild::Repair => "repair.toml",
            Rebuild::Recovery => "recovery.toml",
        }
    }

    pub(crate) fn is_pending(self, folder: &Path) -> bool {
        folder.join(self.file_name()).exists()
    }

    pub(crate) fn is_any_pending(folder: &Path) -> bool {
        Rebuild::Repair.is_pending(folder) || Rebuild::Recovery.is_pending(folder)
    }

    /// `None` unless it is in progress.
    pub(crate) fn load(self, folder: &Path) -> Result<Option<FormerMember>, FolderError> {
        // That the file exists says enough while the member still has its identity.
        self.read_record(folder).or_else(|error| match Identity::load(folder)? {
            Some(identity) if self.is_pending(folder) => Ok(Some(FormerMember::from(&identity))),
            _ => Err(error),
        })
    }

    fn read_record(self, folder: &Path) -> Result<Option<FormerMember>, FolderError> {
        let Some(text) = read(folder, self.file_name())? else { return Ok(None) };
        let path = folder.join(self.file_name());
        toml::from_str(&text)
            .map_err(|error| FolderError::DamagedIdentity { path, why: error.message().into() })
    }

    pub(crate) fn begin(self, folder: &Path, member: &FormerMember) -> Result<(), FolderError> {
        let text = toml::to_string(member).expect("strings and a list are valid TOML");
        write_durably(folder, self.file_name(), &text).map_err(unusable(folder))
    }

    pub(crate) fn end(self, folder: &Path) -> Result<(), FolderError> {
        match fs::remove_file(folder.join(self.file_name())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_dir(folder)).map_err(unusable(folder)),
        }
    }
}

impl DataFolder {
    /// The stored identity at any stage, without checks of the other files.
    pub(crate) fn stored_identity(path: &Path) -> Result<Option<Identity>, FolderError> {
        Identity::load(path)
    }

    /// Deletes the member's state, so that the next start is a first start.
    pub(crate) fn clear(&self) -> Result<(), FolderError> {
        wal_label::check(&self.path, &wal_dir::wal_path(&self.path))?;
        wal_dir::clear_linked(&self.path).map_err(unusable(&self.path))?;
        self.remove_own()
    }

    /// Tells a cleared directory from what it was, even if it gets the same cluster and member IDs again.
    pub(crate) fn renew_directory_id(&self) -> Result<(), FolderError> {
        wal_label::replace(&wal_dir::wal_path(&self.path), None)?;
        DirectoryIds::generate().store(&self.path)
    }
}

/// The peer URLs of the other members, as last stored.
pub(crate) fn load_peer_urls(folder: &Path) -> Result<Vec<String>, FolderError> {
    Ok(read(folder, PEERS_NAME)?.iter().flat_map(|text| text.lines()).map(Into::into).collect())
}

pub(crate) fn store_peer_urls(folder: &Path, urls: &[String]) -> Result<(), FolderError> {
    let text = String::from_iter(urls.iter().map(|url| format!("{url}\n")));
    write_durably(folder, PEERS_NAME, &text).map_err(unusable(folder))
}

fn read(folder: &Path, name: &str) -> Result<Option<String>, FolderError> {
    match fs::read(folder.join(name)) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(FolderError::Unusable { path: folder.join(name), source }),
    }
}

fn unusable(folder: &Path) -> impl FnOnce(io::Error) -> FolderError {
    |source| FolderError::Unusable { path: folder.to_owned(), source }
}

const PEERS_NAME: &str = "peer-urls.txt";

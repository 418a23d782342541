//! `directory-ids.toml`: the random ID of this data directory, and those of the peers' data directories.
//! `peer/directories.rs` explains their purpose.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use synod_base::NodeId;

use super::write_durably;
use crate::error::FolderError;

/// Distinguishes the data directories that one member has had. Never 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DirectoryId(pub(crate) u64);

/// The contents of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DirectoryIds {
    pub(crate) own: DirectoryId,
    pub(crate) peers: BTreeMap<NodeId, DirectoryId>,
}

/// All IDs are hexadecimal.
#[derive(Serialize, Deserialize)]
struct File {
    directory_id: String,
    peers: BTreeMap<String, String>,
}

impl DirectoryIds {
    /// A new ID, and no peers.
    pub(crate) fn generate() -> Self {
        DirectoryIds { own: DirectoryId(fastrand::u64(1..)), peers: BTreeMap::new() }
    }

    /// `None` if the directory has no such file: released versions do not write one.
    pub(crate) fn load(folder: &Path) -> Result<Option<Self>, FolderError> {
        let path = folder.join(FILE_NAME);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(FolderError::Unusable { path, source }),
        };
        let damaged = |why: String| FolderError::DamagedIdentity { path: path.clone(), why };
        let id = |hex: &str| match u64::from_str_radix(hex, 16) {
            Ok(id) if id != 0 => Ok(id),
            _ => Err(damaged(format!("invalid ID {hex:?}"))),
        };
        let file: File = toml::from_str(&text).map_err(|e| damaged(e.message().to_owned()))?;
        let mut peers = BTreeMap::new();
        for (member, directory) in &file.peers {
            peers.insert(NodeId(id(member)?), DirectoryId(id(directory)?));
        }
        Ok(Some(DirectoryIds { own: DirectoryId(id(&file.directory_id)?), peers }))
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn store(&self, folder: &Path) -> Result<(), FolderError> {
        let hex = |id: u64| format!("{id:016x}");
        let peers = self.peers.iter().map(|(member, id)| (hex(member.0), hex(id.0))).collect();
        let file = File { directory_id: hex(self.own.0), peers };
        let text = toml::to_string(&file).expect("a string and a map are valid TOML");
        write_durably(folder, FILE_NAME, &text)
            .map_err(|source| FolderError::Unusable { path: folder.join(FILE_NAME), source })
    }
}

const FILE_NAME: &str = "directory-ids.toml";

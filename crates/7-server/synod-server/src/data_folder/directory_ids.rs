//! `directory-ids.toml`: the random ID of this data directory, and those of the peers' data directories.
//! `peer/directories.rs` explains their purpose.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use synod_base::NodeId;

use super::mirrored::Mirrored;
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
        Self::read(folder)
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn store(&self, folder: &Path) -> Result<(), FolderError> {
        self.write(folder)
    }
}

impl Mirrored for DirectoryIds {
    const NAMES: [&str; 2] = ["directory-ids.toml", "directory-ids.toml.copy"];

    fn parse(path: &Path, text: &str) -> Result<Self, FolderError> {
        let damaged = |why: String| FolderError::DamagedIdentity { path: path.into(), why };
        let id = |hex: &str| match u64::from_str_radix(hex, 16) {
            Ok(id) if id != 0 => Ok(id),
            _ => Err(damaged(format!("invalid ID {hex:?}"))),
        };
        let file: File = toml::from_str(text).map_err(|e| damaged(e.message().to_owned()))?;
        let mut peers = BTreeMap::new();
        for (member, directory) in &file.peers {
            peers.insert(NodeId(id(member)?), DirectoryId(id(directory)?));
        }
        Ok(DirectoryIds { own: DirectoryId(id(&file.directory_id)?), peers })
    }

    fn to_toml(&self) -> String {
        let hex = |id: u64| format!("{id:016x}");
        let peers = self.peers.iter().map(|(member, id)| (hex(member.0), hex(id.0))).collect();
        let file = File { directory_id: hex(self.own.0), peers };
        toml::to_string(&file).expect("a string and a map are valid TOML")
    }

    fn merge(self, mut copy: Self) -> Self {
        if self.own != copy.own {
            return self;
        }
        copy.peers.extend(self.peers);
        copy
    }
}

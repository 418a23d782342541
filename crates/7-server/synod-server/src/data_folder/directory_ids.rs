//! `directory-ids.toml`: the random ID of this data directory, and those of the peers' data directories.
//! `peer/directories.rs` explains their purpose. A move (`address_change.rs`) renews the ID, and records its
//! addresses in the same write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use synod_base::NodeId;

use super::mirrored::Mirrored;
use crate::error::FolderError;

/// Distinguishes the data directories that one member has had. Never 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct DirectoryId(pub(crate) u64);

/// The contents of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DirectoryIds {
    pub(crate) own: DirectoryId,
    pub(crate) peers: BTreeMap<NodeId, DirectoryId>,
    /// This directory's IDs before its moves, oldest first.
    pub(crate) former: Vec<DirectoryId>,
    /// The IDs that the peers' directories had before their moves.
    pub(crate) superseded: BTreeSet<DirectoryId>,
    /// The peer addresses of the last move, by member name.
    pub(crate) addresses: BTreeMap<String, String>,
}

/// All IDs are hexadecimal.
#[derive(Serialize, Deserialize)]
struct File {
    directory_id: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former_ids: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    superseded_ids: Vec<String>,
    peers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    addresses: BTreeMap<String, String>,
}

impl DirectoryIds {
    /// A new ID, and no peers.
    pub(crate) fn generate() -> Self {
        let (peers, former, superseded, addresses) = Default::default();
        DirectoryIds { own: DirectoryId(fastrand::u64(1..)), peers, former, superseded, addresses }
    }

    /// Gives the directory an ID that no copy of it has.
    pub(crate) fn renew(&mut self) {
        self.former.push(std::mem::replace(&mut self.own, DirectoryId(fastrand::u64(1..))));
        if self.former.len() > MAX_FORMER_IDS {
            self.former.remove(1);
        }
    }

    /// The ID with which the directory was created.
    pub(crate) fn first(&self) -> DirectoryId {
        self.former.first().copied().unwrap_or(self.own)
    }

    /// Whether this is the directory's ID, or was before a move.
    pub(crate) fn has_had(&self, id: DirectoryId) -> bool {
        self.own == id || self.former.contains(&id)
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
        let directory = |hex: &String| id(hex).map(DirectoryId);
        Ok(DirectoryIds {
            own: directory(&file.directory_id)?,
            peers,
            former: file.former_ids.iter().map(directory).collect::<Result<_, _>>()?,
            superseded: file.superseded_ids.iter().map(directory).collect::<Result<_, _>>()?,
            addresses: file.addresses,
        })
    }

    fn to_toml(&self) -> String {
        let hex = |id: u64| format!("{id:016x}");
        let peers = self.peers.iter().map(|(member, id)| (hex(member.0), hex(id.0))).collect();
        let file = File {
            directory_id: hex(self.own.0),
            former_ids: self.former.iter().map(|id| hex(id.0)).collect(),
            superseded_ids: self.superseded.iter().map(|id| hex(id.0)).collect(),
            peers,
            addresses: self.addresses.clone(),
        };
        toml::to_string(&file).expect("strings, lists and maps are valid TOML")
    }

    fn merge(self, mut copy: Self) -> Self {
        if self.own != copy.own {
            return if copy.former.contains(&self.own) { copy } else { self };
        }
        copy.superseded.extend(self.superseded);
        copy.peers.extend(self.peers.into_iter().filter(|(_, id)| !copy.superseded.contains(id)));
        copy
    }
}

/// They must fit into a hello. A peer that was down during more moves than this rejects the member.
const MAX_FORMER_IDS: usize = 64;

//! `identity.toml`: whose data a folder holds. Small, readable, written rarely and atomically: to a
//! temporary file, synced, renamed, directory synced.

use std::path::Path;

use serde::{Deserialize, Serialize};
use synod_base::{ClusterId, FormatVersion, NodeId};

use super::mirrored::Mirrored;
use crate::error::FolderError;

/// How far the folder's first start came.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stage {
    /// It has not come to its end.
    Starting,
    /// It has; the log and the store hold this member's state.
    Started,
}

/// Whose data a folder holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Identity {
    pub(crate) cluster: ClusterId,
    /// The token the cluster was founded with.
    pub(crate) cluster_token: String,
    pub(crate) node: NodeId,
    pub(crate) name: String,
    /// Where its peers reach it, as told at its first start, or at the first after a move.
    pub(crate) peer_urls: Vec<String>,
    /// How far the first start came.
    pub(crate) stage: Stage,
    /// Releases that do not support it refuse the directory. Formats 2 and 3 kept the number 1.
    pub(crate) format: FormatVersion,
}

/// The file as it is written. Ids are hexadecimal, as people see them everywhere else.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentityFile {
    format_version: u32,
    cluster_id: String,
    cluster_token: String,
    member_id: String,
    name: String,
    peer_urls: Vec<String>,
    stage: Stage,
}

/// What every version of the file has.
#[derive(Deserialize)]
struct VersionOnly {
    format_version: u32,
}

impl Mirrored for Identity {
    const NAMES: [&str; 2] = [FILE_NAME, COPY_NAME];

    fn parse(path: &Path, text: &str) -> Result<Self, FolderError> {
        let damaged = |why: String| FolderError::DamagedIdentity { path: path.into(), why };
        let version: VersionOnly =
            toml::from_str(text).map_err(|e| damaged(e.message().to_owned()))?;
        if version.format_version > FormatVersion::CURRENT.0 {
            return Err(FolderError::NewerFormat {
                path: path.parent().unwrap_or(path).to_owned(),
                found: version.format_version,
                known: FormatVersion::CURRENT.0,
            });
        }
        let file: IdentityFile =
            toml::from_str(text).map_err(|e| damaged(e.message().to_owned()))?;
        let id = |what: &str, hex: &str| match u64::from_str_radix(hex, 16) {
            Ok(id) if id != 0 => Ok(id),
            _ => Err(damaged(format!("invalid ID for {what}: {hex:?}"))),
        };
        Ok(Identity {
            cluster: ClusterId(id("cluster_id", &file.cluster_id)?),
            cluster_token: file.cluster_token,
            node: NodeId(id("member_id", &file.member_id)?),
            name: file.name,
            peer_urls: file.peer_urls,
            stage: file.stage,
            format: FormatVersion(file.format_version),
        })
    }

    fn to_toml(&self) -> String {
        let file = IdentityFile {
            format_version: self.format.0,
            cluster_id: format!("{:016x}", self.cluster.0),
            cluster_token: self.cluster_token.clone(),
            member_id: format!("{:016x}", self.node.0),
            name: self.name.clone(),
            peer_urls: self.peer_urls.clone(),
            stage: self.stage,
        };
        toml::to_string(&file).expect("strings, numbers and a list are valid TOML")
    }

    fn merge(self, copy: Self) -> Self {
        match self.stage {
            // The state is deleted only if neither says that the member has run.
            Stage::Starting => copy,
            Stage::Started if (self.cluster, self.node) == (copy.cluster, copy.node) => {
                Identity { format: self.format.max(copy.format), ..self }
            }
            Stage::Started => self,
        }
    }
}

impl Identity {
    /// Reads a folder's identity; `None` if it has none.
    pub(super) fn load(folder: &Path) -> Result<Option<Self>, FolderError> {
        // A release that does not know the copy leaves it behind when it clears the directory.
        let is_absent = |name: &str| matches!(folder.join(name).try_exists(), Ok(false));
        if [FILE_NAME, "engine"].into_iter().all(is_absent) {
            Ok(None)
        } else {
            Identity::read(folder)
        }
    }

    /// Returns the new format.
    pub(crate) fn change_format(
        folder: &Path,
        change: impl FnOnce(FormatVersion) -> FormatVersion,
    ) -> Result<FormatVersion, FolderError> {
        let old =
            Self::load(folder)?.ok_or_else(|| FolderError::LostIdentity { path: folder.into() })?;
        let format = change(old.format);
        if format != old.format {
            Identity { format, ..old }.write(folder)?;
        }
        Ok(format)
    }

    /// Refuses a folder of another member or cluster.
    pub(crate) fn check(&self, folder: &Path, name: &str, token: &str) -> Result<(), FolderError> {
        if self.name != name {
            return Err(FolderError::OtherName {
                path: folder.to_owned(),
                stored: self.name.clone(),
                given: name.to_owned(),
            });
        }
        if self.cluster_token != token {
            return Err(FolderError::OtherCluster {
                path: folder.to_owned(),
                stored: self.cluster_token.clone(),
                given: token.to_owned(),
            });
        }
        Ok(())
    }
}

/// The file's name.
pub(super) const FILE_NAME: &str = "identity.toml";
pub(super) const COPY_NAME: &str = "identity.toml.copy";

//! Why a node has no certificates of its cluster's authority.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use crate::error::ServerError;

#[derive(Debug, Error)]
pub(crate) enum PkiError {
    #[error("cannot use {path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{0} is not a P-256 private key in PEM; copy the authority's key from another member")]
    BadKey(PathBuf),
    #[error(
        "this node lacks the key of its cluster's authority; give all members the same \
         --authority-key, which after a restore is your copy of pki/authority.key"
    )]
    NoKey,
    #[error(
        "to join, this node needs --join and a token in --join-token or SYNOD_JOIN_TOKEN; take it \
         from the first node's pki/join-token or `synod join-tokens create`, or give --authority-key"
    )]
    NoToken,
    #[error(
        "{0} is missing, but this node has used an authority's key; copy it from another member, \
         or give --authority-key"
    )]
    LostKey(PathBuf),
    #[error(
        "the data directory is empty, and --authority-key alone does not create a cluster. If this \
         node has lost its disk, remove its member with `synod members remove`, and start it with \
         --join, or restore a backup. To create a new cluster, add --initial-cluster {0}=HOST:PORT"
    )]
    NoMembers(String),
    #[error("--join-token is incomplete, or is not from `synod join-tokens create`")]
    BadToken,
    #[error("{0} is the key of another cluster than that of --join-token; use a new --data")]
    OtherCluster(PathBuf),
    #[error("cannot join: {0}")]
    NotJoined(String),
    #[error("cannot sign a certificate: {0}")]
    Sign(#[from] rcgen::Error),
}

impl From<PkiError> for ServerError {
    fn from(error: PkiError) -> Self {
        ServerError::Runtime(io::Error::other(error))
    }
}

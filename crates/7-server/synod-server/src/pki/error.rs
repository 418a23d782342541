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
        "this node lacks the key of its cluster's authority; start it with --join and \
         --join-token, or give all members the same --authority-key"
    )]
    NoKey,
    #[error(
        "{0} is missing, but this node has used an authority's key; copy it from another member, \
         or give --authority-key"
    )]
    LostKey(PathBuf),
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

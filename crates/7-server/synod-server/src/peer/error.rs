//! Why a peer connection could not be established, or was closed.

use std::io;

use rustls::pki_types::InvalidDnsNameError;
use synod_base::DecodeError;
use synod_client::tls::reason_of_io;
use synod_net::tls::HandshakeError;
use thiserror::Error;

use super::frame::FrameReadError;
use super::hello::HelloRefusal;

/// Why a connection that this node dialed failed before its handshake was complete.
#[derive(Debug, Error)]
pub(super) enum DialError {
    #[error("the peer uses TLS, but this node has no peer certificate")]
    NoCertificate,
    #[error(transparent)]
    ServerName(InvalidDnsNameError),
    #[error(transparent)]
    TlsConfig(#[from] tokio::task::JoinError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{}", reason_of_io(.0).unwrap_or_else(|| io::Error::to_string(.0)))]
    Tls(io::Error),
    #[error(transparent)]
    Frame(#[from] FrameReadError),
    #[error("timed out waiting for the handshake response")]
    HandshakeTimeout,
    #[error("the peer closed the connection during the handshake")]
    Closed,
    #[error("not a Synod peer port: {0}")]
    Malformed(#[from] DecodeError),
    #[error("refused: {0}")]
    Refused(HelloRefusal),
    #[error("unexpected response to the {request}")]
    UnexpectedResponse { request: &'static str },
    #[error("timed out waiting for a response")]
    JoinTimeout,
    #[error("this member has never been connected to it, so it may have other data")]
    UnknownDirectory,
}

impl DialError {
    pub(super) fn is_connection_refused(&self) -> bool {
        matches!(self, DialError::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// Why this node closed a connection that it had accepted.
#[derive(Debug, Error)]
pub(super) enum ServeError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Tls(HandshakeError),
    #[error(transparent)]
    Frame(#[from] FrameReadError),
    #[error("timed out waiting for the handshake")]
    HandshakeTimeout,
    #[error("{}", super::incoming::describe(.0))]
    Refused(HelloRefusal),
    #[error("malformed direct read: {0}")]
    MalformedRead(DecodeError),
    #[error("the node stopped")]
    NodeStopped,
    #[error("the join token is wrong, expired or revoked")]
    InvalidToken,
    #[error("cannot check a join token: {0}")]
    TokenUnchecked(synod_client::ClientError),
}

//! Why an attempt got no complete response, and whether the instance may have executed it.

use std::io;

use synod_rpc::shared::is_refusal;
use thiserror::Error;

#[derive(Debug, Error)]
pub(crate) enum UpstreamError {
    #[error("cannot connect: {0}")]
    Connect(#[from] io::Error),
    #[error("the connection closed before the request was sent")]
    NotSent,
    #[error("{0}")]
    Read(io::Error),
    #[error("{0}")]
    Http1(&'static str),
    #[error("{0}")]
    Http2(#[from] h2::Error),
}

impl UpstreamError {
    pub fn may_have_executed(&self) -> bool {
        match self {
            UpstreamError::Connect(_) | UpstreamError::NotSent => false,
            UpstreamError::Http2(error) => !is_refusal(error),
            UpstreamError::Http1(_) | UpstreamError::Read(_) => true,
        }
    }
}

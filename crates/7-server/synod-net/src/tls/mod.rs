//! TLS on the ports of a node or worker, and where it connects itself.
//!
//! `options.rs` is what an operator says, `files.rs` reads the files behind it and notices when they change.
//! `serving.rs` makes of both what a port needs, with the names that `names.rs` allows and the suites of
//! `suites.rs`; `handshake.rs` greets a client without holding up the node's loop. `dialing.rs` is the other
//! side. `self_signed.rs` makes certificates for those who have none.

mod dialing;
mod files;
mod handshake;
mod names;
mod options;
mod port;
mod self_signed;
mod serving;
mod stream;
mod suites;

pub use handshake::{Accepted, Acceptor, HandshakeError};
pub use options::{AllowedNames, IdentityFiles, TlsOptions, TlsRules, TlsVersion};
pub use port::PortTls;
pub use self_signed::Port;
pub use stream::Stream;

use thiserror::Error;

/// Why TLS cannot be had as it was asked for.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}", path = path.display())]
    Unreadable {
        /// Which.
        path: std::path::PathBuf,
        /// The operating system's answer.
        source: std::io::Error,
    },
    /// A file is not what it should be.
    #[error("cannot use {path}: {what}", path = path.display())]
    Unusable {
        /// Which.
        path: std::path::PathBuf,
        /// What is wrong.
        what: String,
    },
    /// A certificate of its own cannot be made.
    #[error("cannot generate a certificate in {path}: {what}", path = path.display())]
    NotMade {
        /// Its folder.
        path: std::path::PathBuf,
        /// Why.
        what: String,
    },
    /// Options that do not go together, or mean nothing.
    #[error("{0}")]
    Options(String),
}

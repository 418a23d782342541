//! TLS for the incoming and outgoing connections of a node or worker.
//!
//! `options.rs` has the settings, and `files.rs` loads and reloads their files. `serving.rs` builds the
//! server configuration, with `names.rs` and `suites.rs`; `handshake.rs` accepts clients with it.
//! `dialing.rs` is the client side. `self_signed.rs` generates certificates.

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

pub use dialing::client_tls;
pub use handshake::{Accepted, Acceptor, HandshakeError};
pub use names::GENERATION_PREFIX;
pub use options::{AllowedNames, IdentityFiles, TlsOptions, TlsRules, TlsVersion};
pub use port::PortTls;
pub use self_signed::{Port, self_signed_files, self_signed_lacks};
pub use serving::NamedCertificates;
pub use stream::Stream;

use thiserror::Error;

/// Why TLS cannot be had as it was asked for.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}", path = path.display())]
    Unreadable {
        path: std::path::PathBuf,
        /// The operating system's answer.
        source: std::io::Error,
    },
    /// A file is not what it should be.
    #[error("cannot use {path}: {what}", path = path.display())]
    Unusable {
        path: std::path::PathBuf,
        /// What is wrong.
        what: String,
    },
    /// A certificate of its own cannot be made.
    #[error("cannot generate a certificate in {path}: {what}", path = path.display())]
    NotMade { path: std::path::PathBuf, what: String },
    /// Options that do not go together, or mean nothing.
    #[error("{0}")]
    Options(String),
}

//! The identity in a client's TLS certificate.

/// The common name in the certificate with which a client has connected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommonName(pub std::sync::Arc<str>);

//! The client's TLS settings and credentials.

use std::fmt;

use synod_base::address::{self, AddressError, Scheme};

use crate::tls::{PemError, Tls, Trust};

/// How to authenticate servers and this client. The default suits servers without authentication.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// Used for `https://` endpoints and those without a scheme. If `None`, endpoints without a scheme use
    /// plain TCP, and `https://` ones are verified with the system's CA certificates.
    pub tls: Option<Tls>,
    /// For clusters with password authentication.
    pub credentials: Option<Credentials>,
}

impl Access {
    /// Whether to use TLS for this endpoint.
    pub(super) fn is_tls(&self, endpoint: &str) -> Result<bool, AddressError> {
        let scheme = address::scheme(endpoint)?;
        Ok(scheme.map_or(self.tls.is_some(), |scheme| scheme == Scheme::Tls))
    }

    /// The TLS settings, defaulting to the system's CA certificates.
    pub(super) fn tls_or_system(&self) -> Result<Tls, PemError> {
        self.tls.clone().map_or_else(|| Tls::new(&Trust::System, None), Ok)
    }
}

/// A user and its password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    /// Omitted from `Debug` output.
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials of {}", self.user)
    }
}

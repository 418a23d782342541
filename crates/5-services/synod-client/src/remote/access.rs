//! How a client proves who it is, and how it knows whom it talks to.

use std::fmt;

use synod_base::address::{self, AddressError, Scheme};

use crate::tls::{PemError, Tls, Trust};

/// What a client needs beside addresses. Nothing, where servers are open.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// How to speak TLS: with endpoints that say `https://`, and with those that say nothing. Without it
    /// those that say nothing are spoken to as they are, and the others must have a certificate that this
    /// system trusts.
    pub tls: Option<Tls>,
    /// Who it is, where users have passwords.
    pub credentials: Option<Credentials>,
}

impl Access {
    /// Whether TLS is spoken at this endpoint.
    pub(super) fn is_tls(&self, endpoint: &str) -> Result<bool, AddressError> {
        let scheme = address::scheme(endpoint)?;
        Ok(scheme.map_or(self.tls.is_some(), |scheme| scheme == Scheme::Tls))
    }

    /// How, if nothing was said of it.
    pub(super) fn tls_or_system(&self) -> Result<Tls, PemError> {
        self.tls.clone().map_or_else(|| Tls::new(&Trust::System, None), Ok)
    }
}

/// A user and its password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// Its name.
    pub user: String,
    /// Is not printed.
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials of {}", self.user)
    }
}

//! The TLS settings, as plain data.

use std::path::PathBuf;

use synod_base::address::{self, Scheme};

use super::TlsError;

/// The certificates of a port: what it shows to who connects, and whom it lets in.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsOptions {
    /// This node's certificate. It shows it where it connects itself, too.
    pub identity: Option<IdentityFiles>,
    /// Another one for where it connects itself.
    pub own_client_identity: Option<IdentityFiles>,
    /// Who connects must have a certificate of these authorities (PEM); whom this node connects to as well.
    pub authorities: Option<PathBuf>,
    /// A list of certificates that are revoked (PEM or DER).
    pub revocations: Option<PathBuf>,
    /// Which of the certificates of these authorities are let in.
    pub allowed: AllowedNames,
    /// Without a certificate the node makes one itself, and keeps it in its data folder.
    pub auto: bool,
}

/// A certificate and its key, both in PEM form.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IdentityFiles {
    /// The certificate, behind it those that lead to its authority.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Which certificates are let in if their authority is trusted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum AllowedNames {
    #[default]
    Any,
    /// Those with one of these common names.
    CommonNames(Vec<String>),
    /// Those that are valid for one of these hosts.
    Hosts(Vec<String>),
}

/// What holds for all ports of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsRules {
    /// No older version is spoken.
    pub least: TlsVersion,
    /// No newer one either.
    pub most: TlsVersion,
    /// Names of those that are allowed with TLS 1.2; empty: all that are safe.
    pub cipher_suites: Vec<String>,
    /// For how long a certificate is valid that a node makes itself, years.
    pub self_signed_years: u32,
}

impl Default for TlsRules {
    fn default() -> Self {
        TlsRules {
            least: TlsVersion::Tls12,
            most: TlsVersion::Tls13,
            cipher_suites: Vec::new(),
            self_signed_years: 1,
        }
    }
}

/// A version of the protocol. Older ones are broken.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TlsVersion {
    /// 1.2
    Tls12,
    /// 1.3
    Tls13,
}

impl TlsOptions {
    /// Whether there is a certificate, or will be one.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.identity.is_some() || self.auto
    }

    /// Whether who connects must show a certificate.
    #[must_use]
    pub fn demands_certificates(&self) -> bool {
        self.authorities.is_some()
    }

    /// Whether TLS is spoken at this address of the port: as its scheme says, else if there is a certificate.
    #[must_use]
    pub fn is_for(&self, address: &str) -> bool {
        match address::scheme(address) {
            Ok(Some(scheme)) => scheme == Scheme::Tls,
            _ => self.is_on(),
        }
    }

    /// Refuses what only looks as if it protected something.
    pub fn check(&self) -> Result<(), TlsError> {
        let refused = |what: &str| Err(TlsError::Options(what.to_owned()));
        if !self.is_on() && (self.authorities.is_some() || self.revocations.is_some()) {
            return refused(
                "cannot verify client certificates unless the node has its own certificate and key",
            );
        }
        if self.authorities.is_none() {
            if self.revocations.is_some() {
                return refused("a certificate revocation list requires a trusted CA");
            }
            if self.allowed != AllowedNames::Any {
                return refused("a list of allowed certificate names requires a trusted CA");
            }
        }
        Ok(())
    }
}

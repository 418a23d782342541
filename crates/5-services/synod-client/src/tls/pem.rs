//! Parses certificates, private keys and certificate revocation lists from PEM.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use thiserror::Error;

use super::{Authorities, provider, reason, version1};

/// Certificates or keys could not be loaded.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum PemError {
    /// There is no `BEGIN CERTIFICATE` section.
    #[error("no certificate in PEM format was found")]
    NoCertificate,
    /// Contains the parser's message.
    #[error("a certificate in the file cannot be parsed: {0}")]
    BadCertificate(String),
    /// There is no unencrypted private key.
    #[error("no private key in PEM format was found, or the key is password-protected")]
    NoKey,
    /// The key's type is not supported.
    #[error("the private key cannot be used: {0}")]
    BadKey(String),
    #[error("the private key does not match the certificate")]
    OtherKey,
    #[error("not a valid certificate revocation list")]
    NoRevocations,
    /// The system's trust store is empty.
    #[error("no system CA certificates were found; specify the CA certificates to trust")]
    NoSystemAuthorities,
}

/// Parses a certificate chain and its private key, and checks that they match.
pub fn certified_key(certificates: &[u8], key: &[u8]) -> Result<Arc<CertifiedKey>, PemError> {
    let certificates = certificates_in(certificates)?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| PemError::NoKey)?;
    let key = provider()
        .key_provider
        .load_private_key(key)
        .map_err(|error| PemError::BadKey(reason(&error)))?;
    let parsable = version1::upgrade_certificate(&certificates[0]).into_owned();
    let certified = CertifiedKey::new(certificates, key.clone());
    match CertifiedKey::new(vec![parsable], key).keys_match() {
        // A key that does not expose its public half cannot be checked in advance.
        Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => {
            Ok(Arc::new(certified))
        }
        Err(rustls::Error::InconsistentKeys(_)) => Err(PemError::OtherKey),
        Err(error) => Err(PemError::BadCertificate(reason(&error))),
    }
}

/// Parses CA certificates, and fails if any is invalid.
pub fn authorities(certificates: &[u8]) -> Result<Authorities, PemError> {
    let certificates = certificates_in(certificates)?;
    for certificate in &certificates {
        let read = RootCertStore::empty().add(certificate.clone());
        read.map_err(|error| PemError::BadCertificate(reason(&error)))?;
    }
    Ok(Authorities::readable(certificates))
}

/// Parses certificate revocation lists: any number in PEM, or one in DER.
pub fn revocations(list: &[u8]) -> Result<Vec<CertificateRevocationListDer<'static>>, PemError> {
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(list).collect();
    match lists.map_err(|_| PemError::NoRevocations)? {
        lists if !lists.is_empty() => Ok(lists),
        // DER begins with a sequence.
        _ if list.first() == Some(&0x30) => Ok(vec![list.to_vec().into()]),
        _ => Err(PemError::NoRevocations),
    }
}

fn certificates_in(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    match certificates {
        Ok(certificates) if certificates.is_empty() => Err(PemError::NoCertificate),
        Ok(certificates) => Ok(certificates),
        Err(error) => Err(PemError::BadCertificate(error.to_string())),
    }
}

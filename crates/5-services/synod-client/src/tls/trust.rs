//! Verification of server certificates.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::version1::upgrade_certificate;
use super::{PemError, WORKER_NAME, provider};

/// Which servers to trust.
#[derive(Clone, Debug, Default)]
pub enum Trust {
    /// Those with a certificate from a CA in the system's trust store.
    #[default]
    System,
    /// Those with a certificate from one of these CAs.
    Authorities(Authorities),
    /// Any server. The connection is encrypted but not authenticated.
    Anybody,
}

impl Trust {
    /// Builds the rustls verifier for this policy.
    pub fn verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, PemError> {
        let authorities = match self {
            Trust::System => system_authorities(),
            Trust::Authorities(authorities) => authorities.clone(),
            Trust::Anybody => return Ok(Arc::new(Anybody)),
        };
        let roots = authorities.roots.clone();
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
        // Without CRLs, the only possible error is an empty root store.
        let verifier = verifier.map_err(|_| PemError::NoSystemAuthorities)?;
        Ok(Arc::new(CaVerifier { verifier, authorities }))
    }
}

/// A set of trusted CA certificates.
#[derive(Clone, Debug)]
pub struct Authorities {
    roots: Arc<RootCertStore>,
    certificates: Arc<Vec<CertificateDer<'static>>>,
}

impl Authorities {
    /// Trusts these certificates, skipping any that cannot be parsed.
    #[must_use]
    pub fn readable(certificates: Vec<CertificateDer<'static>>) -> Authorities {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Authorities { roots: Arc::new(roots), certificates: Arc::new(certificates) }
    }

    /// Returns a copy that also trusts `more`.
    #[must_use]
    pub fn with(&self, more: &[CertificateDer<'static>]) -> Authorities {
        Authorities::readable([&self.certificates[..], more].concat())
    }

    /// The root store for chain verification.
    #[must_use]
    pub fn roots(&self) -> Arc<RootCertStore> {
        self.roots.clone()
    }

    /// Whether to accept a certificate despite `refusal`, because it is itself a trusted CA. Tools mark
    /// self-signed certificates as CAs by default, and webpki rejects a CA as an end entity. It makes that
    /// check after the validity period and before all others.
    #[must_use]
    pub fn trust_itself(&self, certificate: &CertificateDer<'_>, refusal: &Error) -> bool {
        let is_authority = refusal.to_string().contains("CaUsedAsEndEntity");
        is_authority && self.certificates.iter().any(|trusted| trusted == certificate)
    }
}

/// The system's CA certificates, loaded once.
#[must_use]
pub fn system_authorities() -> Authorities {
    static SYSTEM: OnceLock<Authorities> = OnceLock::new();
    let read = || Authorities::readable(rustls_native_certs::load_native_certs().certs);
    SYSTEM.get_or_init(read).clone()
}

/// Leaves the handshake's signatures to `self.verifier`, optionally after converting the certificate.
#[doc(hidden)]
#[macro_export]
macro_rules! delegate_signature_checks {
    ($($convert:path)?) => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
            $(let certificate = &$convert(certificate);)?
            self.verifier.verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
            $(let certificate = &$convert(certificate);)?
            self.verifier.verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.verifier.supported_verify_schemes()
        }
    };
}

/// Accepts a certificate that a trusted CA has signed, or that is itself trusted.
#[derive(Debug)]
struct CaVerifier {
    verifier: Arc<WebPkiServerVerifier>,
    authorities: Authorities,
}

impl ServerCertVerifier for CaVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if name.to_str() == WORKER_NAME {
            WebPkiClientVerifier::builder_with_provider(self.authorities.roots(), provider())
                .build()
                .map_err(|error| Error::General(error.to_string()))?
                .verify_client_cert(certificate, intermediates, now)?;
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        let verified =
            self.verifier.verify_server_cert(certificate, intermediates, name, ocsp, now);
        match verified {
            Err(refusal) if self.authorities.trust_itself(certificate, &refusal) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    delegate_signature_checks!();
}

pub(super) fn has_worker_name(certificate: &CertificateDer<'_>) -> bool {
    match (ParsedCertificate::try_from(certificate), ServerName::try_from(WORKER_NAME)) {
        (Ok(parsed), Ok(name)) => verify_server_name(&parsed, &name).is_ok(),
        _ => false,
    }
}

/// Trusts every certificate, if the server has its key.
#[derive(Debug)]
struct Anybody;

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls12_signature(message, &upgrade_certificate(certificate), signature, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls13_signature(message, &upgrade_certificate(certificate), signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

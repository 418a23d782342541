//! Reads a certificate's common name, and checks its names against the allowed ones.

use std::sync::Arc;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error};
use synod_api::etcd::common_name::CommonName;
use synod_client::delegate_signature_checks;
use synod_client::tls::Authorities;
use synod_client::tls::version1::upgrade_certificate;
use webpki::EndEntityCert;

use super::AllowedNames;
use crate::der::{OBJECT_IDENTIFIER, SEQUENCE, SET, value};

/// The common name of a certificate, if it has one.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<CommonName> {
    let certificate = upgrade_certificate(certificate);
    let certificate = EndEntityCert::try_from(&certificate).ok()?;
    let (subject, issuer) = (certificate.subject(), certificate.issuer());
    let is_issued_by_cluster = attribute(subject, ORGANIZATION) == Some("Synod")
        && attribute(issuer, COMMON_NAME).is_some_and(|name| name.starts_with("Synod client CA "));
    let generation = match attribute(subject, ORGANIZATIONAL_UNIT) {
        _ if !is_issued_by_cluster => None,
        Some(unit) => Some(unit.strip_prefix(GENERATION_PREFIX)?.parse().ok()?),
        None => Some(0),
    };
    Some(CommonName { name: attribute(subject, COMMON_NAME)?.into(), generation })
}

/// The last attribute of a kind in the body of a subject, which is a list of sets of pairs: a kind and its
/// text.
fn attribute<'a>(subject: &'a [u8], wanted: &[u8]) -> Option<&'a str> {
    let (mut rest, mut found) = (subject, None);
    while !rest.is_empty() {
        let (set, behind) = value(rest, SET)?;
        rest = behind;
        let mut pairs = set;
        while !pairs.is_empty() {
            let (pair, behind) = value(pairs, SEQUENCE)?;
            pairs = behind;
            let (kind, text) = value(pair, OBJECT_IDENTIFIER)?;
            if kind == wanted {
                let (text, _) = value(text, *text.first()?)?;
                found = std::str::from_utf8(text).ok();
            }
        }
    }
    found.filter(|name| !name.is_empty())
}

/// 2.5.4.3
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// 2.5.4.10
const ORGANIZATION: &[u8] = &[0x55, 0x04, 0x0a];
/// 2.5.4.11
const ORGANIZATIONAL_UNIT: &[u8] = &[0x55, 0x04, 0x0b];
/// In a certificate of the cluster's authority, the organizational unit is this and the user's generation.
#[doc(hidden)]
pub const GENERATION_PREFIX: &str = "generation ";

impl AllowedNames {
    /// Whether this certificate, whose authority is trusted, may come in.
    fn allow(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let is_allowed = match self {
            AllowedNames::Any => true,
            AllowedNames::CommonNames(names) => common_name(certificate)
                .is_some_and(|user| names.iter().any(|allowed| **allowed == *user.name)),
            AllowedNames::Hosts(hosts) => {
                let certificate = EndEntityCert::try_from(certificate)
                    .map_err(|_| CertificateError::BadEncoding)?;
                hosts
                    .iter()
                    .filter_map(|host| ServerName::try_from(host.as_str()).ok())
                    .any(|host| certificate.verify_is_valid_for_subject_name(&host).is_ok())
            }
        };
        match is_allowed {
            true => Ok(()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }
}

/// Lets in who has a certificate of an authority, or one that is trusted by itself, with a name that is
/// allowed.
#[derive(Debug)]
pub(super) struct AllowedClients {
    pub(super) verifier: Arc<dyn ClientCertVerifier>,
    pub(super) authorities: Authorities,
    pub(super) allowed: AllowedNames,
    pub(super) admits_anonymous: bool,
}

impl ClientCertVerifier for AllowedClients {
    fn client_auth_mandatory(&self) -> bool {
        !self.admits_anonymous
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let certificate = &upgrade_certificate(certificate);
        match self.verifier.verify_client_cert(certificate, intermediates, now) {
            Err(refusal) if !self.authorities.trust_itself(certificate, &refusal) => {
                return Err(refusal);
            }
            _ => self.allowed.allow(certificate)?,
        }
        Ok(ClientCertVerified::assertion())
    }

    delegate_signature_checks!(upgrade_certificate);
}

/// The same for servers that this node connects to.
#[derive(Debug)]
pub(super) struct AllowedServers {
    pub(super) verifier: Arc<dyn ServerCertVerifier>,
    pub(super) allowed: AllowedNames,
}

impl ServerCertVerifier for AllowedServers {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            self.verifier.verify_server_cert(certificate, intermediates, name, ocsp, now)?;
        self.allowed.allow(certificate)?;
        Ok(verified)
    }

    delegate_signature_checks!();
}

//! The server-side TLS configuration of a port: certificate, client verification and session resumption.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::ring::Ticketer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{
    ClientHello, ResolvesServerCert, ResolvesServerCertUsingSni, VerifierBuilderError,
    WebPkiClientVerifier,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use synod_client::tls::{authorities, certified_key, revocations, version1};

use super::files::{Reloadable, read};
use super::names::AllowedClients;
use super::{IdentityFiles, TlsError, TlsOptions, TlsRules};

/// The side of TLS that is connected to.
pub(super) struct ServerTls {
    pub(super) config: Arc<ServerConfig>,
    /// Whom it lets in, if it demands certificates.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
}

impl ServerTls {
    /// That of a port with these options, whose certificate is in these files.
    pub(super) fn from_files(
        identity: Option<&IdentityFiles>,
        options: &TlsOptions,
        rules: &TlsRules,
        admits_anonymous: bool,
    ) -> Result<Reloadable<ServerTls>, TlsError> {
        let own = identity.into_iter().flat_map(|own| [&own.certificate, &own.key]);
        let mut files: Vec<_> = own.cloned().collect();
        files.extend(options.authorities.iter().chain(&options.revocations).cloned());
        let (identity, options, rules) = (identity.cloned(), options.clone(), rules.clone());
        Reloadable::new(files, move || {
            ServerTls::read(identity.as_ref(), &options, &rules, admits_anonymous)
        })
    }

    fn read(
        identity: Option<&IdentityFiles>,
        options: &TlsOptions,
        rules: &TlsRules,
        admits_anonymous: bool,
    ) -> Result<ServerTls, TlsError> {
        let verifier = verifier(options, admits_anonymous)?;
        let builder = ServerConfig::builder_with_provider(rules.provider()?)
            .with_protocol_versions(&rules.versions()?)
            .map_err(|error| TlsError::Options(error.to_string()))?;
        let builder = match &verifier {
            Some(verifier) => builder.with_client_cert_verifier(verifier.clone()),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(match identity {
            Some(identity) => Arc::new(SingleCertAndKey::from(identity.read()?)),
            None => Arc::new(ResolvesServerCertUsingSni::new()),
        });
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // Sessions rest with the clients, however many there are. They end with these settings: what has
        // changed since holds for everybody who comes back.
        config.ticketer = Ticketer::new().map_err(|error| TlsError::Options(error.to_string()))?;
        Ok(ServerTls { config: Arc::new(config), verifier })
    }
}

/// Certificates by host name, which may change at any time.
pub trait NamedCertificates: std::fmt::Debug + Send + Sync {
    /// `host` is lowercase.
    fn get(&self, host: &str) -> Option<Arc<CertifiedKey>>;
}

/// Falls back to the port's own certificate.
#[derive(Debug)]
pub(super) struct ByName(pub Arc<dyn NamedCertificates>, pub Arc<dyn ResolvesServerCert>);

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        hello.server_name().and_then(|host| self.0.get(host)).or_else(|| self.1.resolve(hello))
    }
}

impl IdentityFiles {
    /// The certificate with its key.
    pub(crate) fn read(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let certificates = read(&self.certificate, |text| Ok(text.to_vec()))?;
        read(&self.key, |key| certified_key(&certificates, key)).map_err(|error| match error {
            // The message names one file, and that is the wrong one.
            TlsError::Unusable { what, .. } if what.contains("certificate in") => {
                TlsError::Unusable { path: self.certificate.clone(), what }
            }
            error => error,
        })
    }
}

fn verifier(
    options: &TlsOptions,
    admits_anonymous: bool,
) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
    let Some(path) = &options.authorities else { return Ok(None) };
    let unusable = |error: VerifierBuilderError| TlsError::Unusable {
        path: options.revocations.clone().unwrap_or_else(|| path.clone()),
        what: match error {
            VerifierBuilderError::InvalidCrl(error) => format!(
                "not a supported certificate revocation list ({error:?}); create a complete list \
                 with `openssl ca -gencrl -crldays 30`"
            ),
            error => error.to_string(),
        },
    };
    let provider = version1::provider();
    let authorities = read(path, authorities)?;
    let mut builder = WebPkiClientVerifier::builder_with_provider(authorities.roots(), provider);
    if let Some(list) = &options.revocations {
        // As with etcd a list says who is revoked, and nothing of those whose authority has none.
        builder = builder
            .with_crls(read(list, revocations)?.into_iter().map(version1::upgrade_crl))
            .only_check_end_entity_revocation()
            .allow_unknown_revocation_status();
    }
    let verifier = builder.build().map_err(unusable)?;
    Ok(Some(Arc::new(AllowedClients {
        verifier,
        authorities,
        allowed: options.allowed.clone(),
        admits_anonymous,
    })))
}

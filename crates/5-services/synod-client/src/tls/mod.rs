//! Client-side TLS: server verification and client certificates.
//!
//! Certificates are passed as PEM text; reading and reloading files is up to the caller. The server shares
//! the parsing (`pem.rs`) and the error descriptions (`reason.rs`).

mod pem;
mod reason;
mod trust;
pub mod version1;

use std::fmt;
use std::sync::{Arc, OnceLock};

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{InvalidDnsNameError, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use synod_base::address::host_and_port;

pub use pem::{PemError, authorities, certified_key, revocations};
pub use reason::{reason, reason_of_io};
pub use trust::{Authorities, Trust, system_authorities};

/// A client's TLS configuration. Cheap to clone.
#[derive(Clone)]
pub struct Tls {
    config: Arc<dyn Fn() -> Arc<ClientConfig> + Send + Sync>,
    expects_worker: bool,
}

impl Tls {
    /// Verifies servers with `trust`, and presents `identity` to those that request a certificate.
    pub fn new(trust: &Trust, identity: Option<Arc<CertifiedKey>>) -> Result<Tls, PemError> {
        let config = Arc::new(client_config(trust.verifier()?, identity));
        Ok(Tls::from_source(move || config.clone()))
    }

    /// Calls `source` for each new connection, so that certificates can be rotated.
    pub fn from_source(source: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static) -> Tls {
        Tls { config: Arc::new(source), expects_worker: false }
    }

    /// Accepts only certificates for [`WORKER_NAME`], at any address.
    #[doc(hidden)]
    #[must_use]
    pub fn expecting_worker(self) -> Tls {
        Tls { expects_worker: true, ..self }
    }

    /// Whether its own certificate is for [`WORKER_NAME`], as those of the other workers then are.
    #[doc(hidden)]
    #[must_use]
    pub fn is_worker(&self) -> bool {
        let schemes = provider().signature_verification_algorithms.supported_schemes();
        let own = (self.config)().client_auth_cert_resolver.resolve(&[], &schemes);
        own.is_some_and(|own| own.cert.first().is_some_and(trust::has_worker_name))
    }

    /// The name to verify at this address.
    #[doc(hidden)]
    pub fn name_at(&self, address: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
        server_name(if self.expects_worker { WORKER_NAME } else { address })
    }

    /// The configuration for a new connection, with these ALPN protocols. gRPC servers require `h2`.
    #[must_use]
    pub fn config(&self, protocols: &[&[u8]]) -> Arc<ClientConfig> {
        let mut config = (self.config)();
        if !protocols.is_empty() {
            let protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            Arc::make_mut(&mut config).alpn_protocols = protocols;
        }
        config
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

/// Builds a rustls configuration from a server verifier and an optional client certificate.
#[must_use]
pub fn client_config(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<Arc<CertifiedKey>>,
) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring has suites for both versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::in_memory_sessions(SESSION_CACHE_SIZE);
    config
}

/// The name that the certificate of a server at this address must have.
pub fn server_name(address: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
    let address = host_and_port(address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned())
}

/// The cryptography provider for all of Synod's TLS connections.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    #[expect(deprecated, reason = "certificates, ACME and S3 use ring, and one library suffices")]
    PROVIDER.get_or_init(|| Arc::new(ring::default_provider())).clone()
}

/// With `--secure`, the name in the certificates of all that serve the results of jobs. A worker's is only a
/// client certificate, so that even a client that checks no names does not take it for a node's.
#[doc(hidden)]
pub const WORKER_NAME: &str = "worker.synod.invalid";
/// Bounds the cache for TLS session resumption.
const SESSION_CACHE_SIZE: usize = 64;

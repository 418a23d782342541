//! One identity, and the TLS of both directions that is made from it.
//!
//! Sessions are never resumed, because a resumed handshake verifies no certificate.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData};
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{Error, RootCertStore, ServerConfig};
use serde_json::json;
use synod_client::tls::{authorities, certified_key, client_config, provider};
use synod_client::{delegate_signature_checks, system_time};
use synod_net::expiry::validity;
use synod_net::tls::Stream;
use synod_routing::key_api::{IDENTITIES_PATH, IdentityRequest, IssuedIdentity};
use synod_routing::mesh::names;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use webpki::EndEntityCert;

use super::MemberOptions;
use crate::key_service::KeyError;

/// A service's certificate and private key, and the roots that it trusts.
pub struct Credentials {
    pub issued: IssuedIdentity,
    /// PEM.
    pub key: String,
    /// Unix time.
    pub expires_at: Duration,
    pub(super) server: Arc<ServerConfig>,
    certified: Arc<CertifiedKey>,
    roots: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
}

/// Accepts only the identity of one service.
#[derive(Debug)]
struct CalleeVerifier {
    id: String,
    roots: Arc<RootCertStore>,
    /// Checks the signatures of the handshake.
    verifier: Arc<dyn ClientCertVerifier>,
}

impl Credentials {
    /// Generates a key, and has the cluster certify it.
    pub async fn request(options: &MemberOptions) -> Result<Credentials, KeyError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(KeyError::unusable)?;
        let request = IdentityRequest {
            service: options.service.clone(),
            public_key: STANDARD.encode(key.der_bytes()),
            ttl_seconds: options.identity_ttl.as_secs(),
        };
        let answer = options.keys.post(IDENTITIES_PATH, json!(request)).await?;
        Credentials::new(
            serde_json::from_value(answer).map_err(KeyError::unusable)?,
            key.serialize_pem(),
        )
    }

    fn new(issued: IssuedIdentity, key: String) -> Result<Credentials, KeyError> {
        let certified =
            certified_key(issued.chain.as_bytes(), key.as_bytes()).map_err(KeyError::unusable)?;
        let valid =
            validity(&certified.cert[0]).ok_or_else(|| KeyError::unusable("it has no expiry"))?;
        let roots = authorities(issued.roots.as_bytes()).map_err(KeyError::unusable)?.roots();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .build()
            .map_err(KeyError::unusable)?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(KeyError::unusable)?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified.clone())));
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        server.send_tls13_tickets = 0;
        Ok(Credentials {
            issued,
            key,
            expires_at: valid.end,
            server: Arc::new(server),
            certified,
            roots,
            verifier,
        })
    }

    pub(crate) fn is_expired(&self) -> bool {
        self.expires_at <= system_time()
    }

    /// Runs the handshake with an instance of `service`.
    pub(crate) async fn connect(
        &self,
        socket: TcpStream,
        service: &str,
        alpn: &[&[u8]],
    ) -> io::Result<Stream> {
        // With TLS 1.3, the refusal would arrive only after the request was sent.
        if self.is_expired() {
            return Err(io::Error::other("the identity of this process has expired"));
        }
        let verifier = CalleeVerifier {
            id: names::spiffe_id(&self.issued.trust_domain, service),
            roots: self.roots.clone(),
            verifier: self.verifier.clone(),
        };
        let mut config = client_config(Arc::new(verifier), Some(self.certified.clone()));
        config.resumption = Resumption::disabled();
        config.alpn_protocols = alpn.iter().map(|protocol| protocol.to_vec()).collect();
        let name = ServerName::from(socket.peer_addr()?.ip());
        let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    /// Whether a caller's chain, which other credentials have accepted, leads to one of these roots.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        chain.split_first().is_some_and(|(own, rest)| {
            self.verifier.verify_client_cert(own, rest, UnixTime::now()).is_ok()
        })
    }
}

impl ServerCertVerifier for CalleeVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (parsed, algorithms) = (
            ParsedCertificate::try_from(certificate)?,
            provider().signature_verification_algorithms.all,
        );
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )?;
        match spiffe_id(certificate).unwrap_or_default() {
            id if id == self.id => Ok(ServerCertVerified::assertion()),
            id => Err(Error::General(format!("its identity is {id:?}, not {}", self.id))),
        }
    }

    delegate_signature_checks!();
}

/// An SVID has exactly one URI.
pub(super) fn spiffe_id(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    let mut uris = parsed.valid_uri_names();
    uris.next().filter(|_| uris.next().is_none()).map(str::to_owned)
}

//! Optional TLS on a port without a certificate, for drivers that require TLS by default.
//!
//! The certificate is self-signed, and lasts as long as the process. MariaDB's drivers trust it if the
//! login's OK packet has a hash of the certificate together with the user's verifier.

use std::sync::Arc;

use ring::digest::{Digest, SHA256, digest};
use synod_base::readable::hex;
use synod_client::tls::provider;
use synod_net::tls::Stream;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use crate::verifier::{NATIVE_BYTES, Verifier};

pub(crate) struct EphemeralTls {
    acceptor: TlsAcceptor,
    fingerprint: Digest,
}

impl EphemeralTls {
    /// `None` only if the system has no random numbers.
    pub fn generate() -> Option<Self> {
        let key = rcgen::KeyPair::generate().ok()?;
        let parameters = rcgen::CertificateParams::new(["synod".to_owned()]).ok()?;
        let certificate = parameters.self_signed(&key).ok()?.der().clone();
        let fingerprint = digest(&SHA256, &certificate);
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .ok()?
            .with_no_client_auth()
            .with_single_cert(vec![certificate], PrivateKeyDer::Pkcs8(key.serialize_der().into()))
            .ok()?;
        // A client that resumes a session would not see the certificate.
        config.send_tls13_tickets = 0;
        Some(EphemeralTls { acceptor: Arc::new(config).into(), fingerprint })
    }

    pub async fn accept(&self, socket: TcpStream) -> Option<Stream> {
        Some(Stream::Tls(Box::new(self.acceptor.accept(socket).await.ok()?.into())))
    }

    /// The `info` of the OK packet. Only a client that has proved its password may get it.
    pub fn proof(&self, verifier: &Verifier, nonce: &[u8]) -> Vec<u8> {
        let signed = [&verifier.0[..NATIVE_BYTES], nonce, self.fingerprint.as_ref()].concat();
        format!("\x01{}", hex(digest(&SHA256, &signed).as_ref()).to_uppercase()).into()
    }
}

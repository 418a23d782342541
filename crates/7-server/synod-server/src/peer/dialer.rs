//! Opens connections to peers. Uses TLS if the URL requires it, or if the URL has no scheme and this node
//! has a peer certificate.

use std::io;
use std::time::Duration;

use synod_base::address::{self, Scheme, host_and_port};
use synod_client::tls::{Tls, server_name};
use synod_net::tls::Stream;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::error::DialError;

/// How this node reaches its peers. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dialer {
    tls: Option<Tls>,
}

/// Where a peer listens, and how to speak there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PeerAddress {
    host_and_port: String,
    is_tls: bool,
}

impl Dialer {
    /// With the certificate for peers, if there is one.
    pub(crate) fn new(tls: Option<Tls>) -> Self {
        Dialer { tls }
    }

    pub(super) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// What a peer's URL means.
    pub(super) fn address(&self, url: &str) -> PeerAddress {
        let is_tls = match address::scheme(url) {
            Ok(Some(scheme)) => scheme == Scheme::Tls,
            _ => self.tls.is_some(),
        };
        PeerAddress { host_and_port: host_and_port(url).to_owned(), is_tls }
    }

    /// Connects without the peer handshake, so the remote node's identity is still unknown.
    pub(super) async fn dial(&self, address: &PeerAddress) -> Result<Stream, DialError> {
        self.dial_with(address, TcpStream::connect(&address.host_and_port)).await
    }

    /// Like [`Dialer::dial`], with a time limit for the TCP connection, but none for TLS.
    pub(super) async fn dial_within(
        &self,
        address: &PeerAddress,
        time_limit: Duration,
    ) -> Result<Stream, DialError> {
        let connect = timeout(time_limit, TcpStream::connect(&address.host_and_port));
        self.dial_with(address, async { connect.await.unwrap_or_else(|late| Err(late.into())) })
            .await
    }

    async fn dial_with(
        &self,
        address: &PeerAddress,
        connect: impl Future<Output = io::Result<TcpStream>>,
    ) -> Result<Stream, DialError> {
        let PeerAddress { host_and_port, is_tls } = address;
        let tls = match (&self.tls, is_tls) {
            (_, false) => None,
            (Some(tls), true) => Some(tls.clone()),
            (None, true) => {
                return Err(DialError::NoCertificate);
            }
        };
        let stream = connect.await?;
        stream.set_nodelay(true)?;
        let Some(tls) = tls else { return Ok(Stream::Plain(stream)) };
        let name = server_name(host_and_port).map_err(DialError::ServerName)?;
        // It looks at files, which may take a while.
        let config = tokio::task::spawn_blocking(move || tls.config(&[])).await;
        let connector = TlsConnector::from(config?);
        let stream = connector.connect(name, stream).await;
        let stream = stream.map_err(DialError::Tls)?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }
}

impl std::fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_tls { "https://" } else { "" })?;
        f.write_str(&self.host_and_port)
    }
}

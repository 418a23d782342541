//! Opens TLS connections for an endpoint's channel, and connections for other HTTP clients.
//!
//! A server rejects a client certificate only after the client considers the handshake complete, and the
//! HTTP libraries discard the alert. The connection therefore records it in a [`HandshakeFailure`], which
//! also proves that no request was processed.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use synod_base::{address, lock};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

use super::Access;
use crate::tls::{Tls, reason_of_io};

/// Connects to one address.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub address: String,
    pub name: ServerName<'static>,
    pub tls: Tls,
    pub handshake_failure: HandshakeFailure,
}

/// Why the server rejected the last connection, if it did.
#[derive(Clone, Debug, Default)]
pub(crate) struct HandshakeFailure(Arc<Mutex<Option<String>>>);

impl HandshakeFailure {
    /// Returns the reason and clears it.
    pub fn take(&self) -> Option<String> {
        lock(&self.0).take()
    }

    fn set(&self, reason: Option<String>) {
        *lock(&self.0) = reason;
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TlsConnection>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Connector { address, name, tls, handshake_failure } = self.clone();
        Box::pin(async move {
            let stream = connect_tls(&address, name, &tls, &[b"h2"]).await?;
            handshake_failure.set(None);
            Ok(TokioIo::new(TlsConnection { stream, handshake_failure: Some(handshake_failure) }))
        })
    }
}

async fn connect_tls(
    address: &str,
    name: ServerName<'static>,
    tls: &Tls,
    protocols: &[&[u8]],
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    TlsConnector::from(tls.config(protocols)).connect(name, stream).await.map_err(explained)
}

/// An open connection, with or without TLS.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection for S {}

/// Connects for plain HTTP/1.1 to an endpoint, as a [`Remote`](super::Remote) with this access would.
pub async fn connect(endpoint: &str, access: &Access) -> io::Result<Box<dyn Connection>> {
    connect_for(endpoint, access, &[]).await
}

/// Like [`connect`], but negotiates HTTP/2 through ALPN.
pub async fn connect_for_http2(endpoint: &str, access: &Access) -> io::Result<Box<dyn Connection>> {
    connect_for(endpoint, access, &[b"h2"]).await
}

async fn connect_for(
    endpoint: &str,
    access: &Access,
    protocols: &[&[u8]],
) -> io::Result<Box<dyn Connection>> {
    let address = address::check(endpoint).map_err(io::Error::other)?;
    if !access.is_tls(endpoint).map_err(io::Error::other)? {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        return Ok(Box::new(stream));
    }
    let tls = access.tls_or_system().map_err(io::Error::other)?;
    let name = tls.name_at(address).map_err(io::Error::other)?;
    Ok(Box::new(connect_tls(address, name, &tls, protocols).await?))
}

fn explained(error: io::Error) -> io::Error {
    match reason_of_io(&error) {
        Some(reason) => io::Error::new(error.kind(), reason),
        None => error,
    }
}

/// A TLS stream that records an alert on its first read.
pub(super) struct TlsConnection {
    stream: TlsStream<TcpStream>,
    /// `None` after the first read.
    handshake_failure: Option<HandshakeFailure>,
}

impl AsyncRead for TlsConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        if let Some(handshake_failure) = self.handshake_failure.take()
            && let Err(error) = &read
        {
            handshake_failure.set(reason_of_io(error));
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

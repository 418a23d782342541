//! Binds listening sockets, and refuses addresses that other machines can reach without protection.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use synod_base::address::{self, host_and_port};
use thiserror::Error;

use crate::tls::TlsOptions;

/// Why an address was not bound.
#[derive(Debug, Error)]
pub enum BindError {
    #[error("cannot use address '{address}': {why}")]
    BadAddress { address: String, why: String },
    #[error("{address} is reachable from other machines, but is not protected")]
    InsecureAddress { address: String },
    #[error("address {address} is already in use")]
    AddressInUse { address: String },
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: io::Error },
}

/// A non-blocking listening socket.
#[derive(Debug)]
pub struct Bound<S = TcpListener> {
    pub socket: S,
    /// Whether within TLS.
    pub is_tls: bool,
}

/// A socket that is registered with a runtime.
pub type TokioBound = Bound<tokio::net::TcpListener>;

impl Bound {
    /// Where it listens, and how.
    pub fn url(&self) -> String {
        let scheme = if self.is_tls { "https" } else { "http" };
        let address = self.socket.local_addr().map(|address| address.to_string());
        format!("{scheme}://{}", address.unwrap_or_default())
    }

    /// Registers the socket with the current runtime.
    pub fn into_tokio(self) -> io::Result<TokioBound> {
        Ok(Bound { socket: tokio::net::TcpListener::from_std(self.socket)?, is_tls: self.is_tls })
    }
}

/// The local addresses of these sockets.
pub fn addresses(sockets: &[Bound]) -> Vec<SocketAddr> {
    sockets.iter().filter_map(|bound| bound.socket.local_addr().ok()).collect()
}

/// The local addresses of these sockets, as URLs.
pub fn urls(sockets: &[Bound]) -> Vec<String> {
    sockets.iter().map(Bound::url).collect()
}

/// Whether only this machine can reach these sockets.
pub fn are_loopback(sockets: &[Bound]) -> bool {
    addresses(sockets).iter().all(|address| address.ip().is_loopback())
}

/// What an address needs that other machines can reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protection {
    /// No protection is required (`--insecure`).
    None,
    /// TLS.
    Tls,
    /// TLS, and certificates of those who connect.
    Certificates,
}

/// Binds what these name: `host:port` or a URL; port 0 picks a free one.
pub fn bind_all(
    urls: &[String],
    tls: &TlsOptions,
    wanted: Protection,
) -> Result<Vec<Bound>, BindError> {
    let mut sockets = Vec::new();
    for url in address::urls(urls) {
        let is_tls = tls.is_for(&url);
        for address in resolve_protected(&url, tls, wanted)? {
            let socket = bind(address).map_err(|source| not_bound(address, source))?;
            sockets.push(Bound { socket, is_tls });
        }
    }
    Ok(sockets)
}

/// Resolves `url`. Refuses it if other machines can reach it and it lacks the `wanted` protection.
pub fn resolve_protected(
    url: &str,
    tls: &TlsOptions,
    wanted: Protection,
) -> Result<Vec<SocketAddr>, BindError> {
    let is_tls = tls.is_for(url);
    if tls.is_on() && !is_tls && wanted != Protection::None {
        let address = url.split_once("://").map_or(url, |(_, address)| address);
        tracing::warn!(
            "{address} does not use TLS although a certificate is configured; the scheme of its \
             listen address decides that"
        );
    }
    let may_be_open = match wanted {
        Protection::None => true,
        Protection::Tls => is_tls,
        Protection::Certificates => is_tls && tls.demands_certificates(),
    };
    listen_addresses(url, may_be_open)
}

/// The addresses behind `host:port` or a URL; refuses what is open to other machines unless it `may_be_open`.
pub fn listen_addresses(url: &str, may_be_open: bool) -> Result<Vec<SocketAddr>, BindError> {
    let bad = |why| BindError::BadAddress { address: url.to_owned(), why };
    address::check(url).map_err(|error| bad(error.to_string()))?;
    // A name that does not resolve is no configuration error: DNS may be down, or lack the record so far.
    let unresolved = |source| BindError::Listen { address: url.to_owned(), source };
    let resolved = host_and_port(url).to_socket_addrs().map_err(unresolved)?;
    let addresses: Vec<SocketAddr> = resolved.collect();
    match addresses.iter().find(|address| !address.ip().is_loopback()) {
        Some(_) if !may_be_open => Err(BindError::InsecureAddress { address: url.to_owned() }),
        _ => Ok(addresses),
    }
}

/// Classifies a failure to bind.
pub fn not_bound(address: SocketAddr, source: io::Error) -> BindError {
    match source.kind() {
        io::ErrorKind::AddrInUse => BindError::AddressInUse { address: address.to_string() },
        _ => BindError::Listen { address: address.to_string(), source },
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = TcpListener::bind(address)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_open_to_other_machines_needs_to_be_asked_for() {
        let refused = listen_addresses("0.0.0.0:0", false);
        assert!(matches!(refused, Err(BindError::InsecureAddress { .. })), "{refused:?}");
        assert!(listen_addresses("0.0.0.0:0", true).is_ok());
        assert!(listen_addresses("http://127.0.0.1:0", false).is_ok());
        assert!(listen_addresses("[::1]:0", false).is_ok());
    }

    #[test]
    fn addresses_that_mean_nothing_are_refused_with_a_reason() {
        for url in ["unix://127.0.0.1:1", "ftp://127.0.0.1:1", "127.0.0.1", ":1", "a:99999", ""] {
            let refused = listen_addresses(url, true);
            assert!(matches!(refused, Err(BindError::BadAddress { .. })), "{url}: {refused:?}");
        }
    }
}

//! The sockets a server listens on, bound before anything else can go wrong with them.

use std::io;
use std::net::{SocketAddr, TcpListener};

use synod_base::address;

use crate::error::{OptionsError, ServerError};
use crate::faces::dns::DnsPort;
use crate::options::{ServerOptions, listen_addresses};
use crate::tls::TlsOptions;

/// Bound sockets for clients, for peers, for those who read metrics alone, for Consul's API, Redis's and DNS.
#[derive(Debug)]
pub struct Listeners {
    client: Vec<Bound>,
    peer: Vec<Bound>,
    metrics: Vec<Bound>,
    consul: Vec<Bound>,
    redis: Vec<Bound>,
    dns: Vec<DnsPort>,
}

/// Where a server listens beside its client port.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DiscoveryAddresses {
    /// Consul's HTTP API.
    pub consul: Vec<SocketAddr>,
    /// DNS, over UDP and TCP.
    pub dns: Vec<SocketAddr>,
    /// Redis's protocol.
    pub redis: Vec<SocketAddr>,
}

/// A socket, and how to speak there.
#[derive(Debug)]
pub(crate) struct Bound<S = TcpListener> {
    pub(crate) socket: S,
    /// Whether within TLS.
    pub(crate) is_tls: bool,
}

impl Listeners {
    /// Binds what the options name.
    pub fn bind(options: &ServerOptions) -> Result<Self, ServerError> {
        let wanted = |protection| if options.insecure { Protection::None } else { protection };
        let (client, peer) = (&options.client_tls, &options.peer_tls);
        let listeners = Listeners {
            // Clients may have users with passwords.
            client: bind_all(&options.listen_client, client, wanted(Protection::Tls))?,
            peer: bind_all(&options.listen_peer, peer, wanted(Protection::Certificates))?,
            metrics: bind_all(&options.listen_metrics, client, Protection::None)?,
            consul: bind_free(options, &options.listen_consul, |url| {
                bind_all(&[url], client, wanted(Protection::Tls))
            })?,
            redis: bind_free(options, &options.redis_urls(), |url| {
                bind_all(&[url], client, wanted(Protection::Tls))
            })?,
            dns: bind_free(options, &options.listen_dns, |url| bind_dns(&url, options.open_dns))?,
        };
        if !options.client_tls.demands_certificates() {
            listeners.warn_of_strangers();
        }
        Ok(listeners)
    }

    /// TLS alone tells clients who the node is, and not the node who they are.
    fn warn_of_strangers(&self) {
        let is_open = |bound: &&Bound| {
            bound.is_tls && !bound.socket.local_addr().is_ok_and(|a| a.ip().is_loopback())
        };
        let mut sockets = self.client.iter().chain(&self.consul).chain(&self.redis);
        if let Some(url) = sockets.find(is_open).map(Bound::url) {
            tracing::warn!(
                "anyone who can reach {url} can read and write all data unless password \
                 authentication is enabled; configure a trusted CA to require client \
                 certificates"
            );
        }
    }

    /// Where clients can connect.
    #[must_use]
    pub fn client_addresses(&self) -> Vec<SocketAddr> {
        addresses(&self.client)
    }

    /// Where peers can connect.
    #[must_use]
    pub fn peer_addresses(&self) -> Vec<SocketAddr> {
        addresses(&self.peer)
    }

    /// The same as URLs.
    pub(crate) fn client_urls(&self) -> Vec<String> {
        urls(&self.client)
    }

    /// Where peers can connect, as URLs.
    pub(crate) fn peer_urls(&self) -> Vec<String> {
        urls(&self.peer)
    }

    /// Where Consul's API, Redis's protocol and DNS are.
    #[must_use]
    pub fn discovery_addresses(&self) -> DiscoveryAddresses {
        let dns = self.dns.iter().map(|port| port.address).collect();
        DiscoveryAddresses { consul: addresses(&self.consul), dns, redis: addresses(&self.redis) }
    }

    /// Those for Consul's API alone, for the runtime this is called in.
    pub(crate) fn consul_to_tokio(&mut self) -> io::Result<Vec<TokioBound>> {
        self.consul.drain(..).map(Bound::into_tokio).collect()
    }

    /// Those for Redis's clients, for the runtime this is called in.
    pub(crate) fn redis_to_tokio(&mut self) -> io::Result<Vec<TokioBound>> {
        self.redis.drain(..).map(Bound::into_tokio).collect()
    }

    /// Those for DNS.
    pub(crate) fn take_dns(&mut self) -> Vec<DnsPort> {
        std::mem::take(&mut self.dns)
    }

    /// Whether only this machine can reach them.
    pub(crate) fn are_loopback(&self) -> bool {
        [&self.client, &self.peer, &self.consul, &self.redis].iter().all(|own| are_loopback(own))
    }

    /// Second handles on the peers' sockets, for the runtime this is called in.
    pub(crate) fn peers_to_tokio(&self) -> io::Result<Vec<TokioBound>> {
        let again = |bound: &Bound| {
            Bound { socket: bound.socket.try_clone()?, is_tls: bound.is_tls }.into_tokio()
        };
        self.peer.iter().map(again).collect()
    }

    /// Those for metrics alone, for the runtime this is called in.
    pub(crate) fn metrics_to_tokio(&mut self) -> io::Result<Vec<TokioBound>> {
        self.metrics.drain(..).map(Bound::into_tokio).collect()
    }

    /// The sockets, for the runtime this is called in: clients', then peers'.
    pub(crate) fn into_tokio(self) -> io::Result<(Vec<TokioBound>, Vec<TokioBound>)> {
        let convert = |sockets: Vec<Bound>| sockets.into_iter().map(Bound::into_tokio).collect();
        let (client, peer): (io::Result<_>, io::Result<_>) =
            (convert(self.client), convert(self.peer));
        Ok((client?, peer?))
    }
}

pub(crate) type TokioBound = Bound<tokio::net::TcpListener>;

impl Bound {
    /// Where it listens, and how.
    pub(crate) fn url(&self) -> String {
        let scheme = if self.is_tls { "https" } else { "http" };
        let address = self.socket.local_addr().map(|address| address.to_string());
        format!("{scheme}://{}", address.unwrap_or_default())
    }

    /// For the runtime this is called in.
    pub(crate) fn into_tokio(self) -> io::Result<TokioBound> {
        Ok(Bound { socket: tokio::net::TcpListener::from_std(self.socket)?, is_tls: self.is_tls })
    }
}

fn addresses(sockets: &[Bound]) -> Vec<SocketAddr> {
    sockets.iter().filter_map(|bound| bound.socket.local_addr().ok()).collect()
}

fn urls(sockets: &[Bound]) -> Vec<String> {
    sockets.iter().map(Bound::url).collect()
}

/// Whether only this machine can reach these sockets.
pub(crate) fn are_loopback(sockets: &[Bound]) -> bool {
    addresses(sockets).iter().all(|address| address.ip().is_loopback())
}

/// What an address needs that other machines can reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Protection {
    /// Nothing: the operator insists.
    None,
    /// TLS.
    Tls,
    /// TLS, and certificates of those who connect.
    Certificates,
}

/// Binds what these name: `host:port` or a URL; port 0 picks a free one.
pub(crate) fn bind_all(
    urls: &[String],
    tls: &TlsOptions,
    wanted: Protection,
) -> Result<Vec<Bound>, ServerError> {
    let mut sockets = Vec::new();
    for url in address::urls(urls) {
        let is_tls = tls.is_for(&url);
        if tls.is_on() && !is_tls && wanted != Protection::None {
            tracing::warn!(
                "{url} does not use TLS although a certificate is configured; use https:// to \
                 enable it"
            );
        }
        let may_be_open = match wanted {
            Protection::None => true,
            Protection::Tls => is_tls,
            Protection::Certificates => is_tls && tls.demands_certificates(),
        };
        for address in listen_addresses(&url, may_be_open)? {
            let socket = bind(address).map_err(|source| not_bound(address, source))?;
            sockets.push(Bound { socket, is_tls });
        }
    }
    Ok(sockets)
}

/// Binds each of these, but for those that are taken if the options allow that.
fn bind_free<S>(
    options: &ServerOptions,
    urls: &[String],
    bind: impl Fn(String) -> Result<Vec<S>, ServerError>,
) -> Result<Vec<S>, ServerError> {
    let mut sockets = Vec::new();
    for url in address::urls(urls) {
        match bind(url) {
            Err(ServerError::AddressInUse { .. }) if options.skip_taken_ports => {}
            bound => sockets.extend(bound?),
        }
    }
    Ok(sockets)
}

fn bind_dns(url: &str, may_be_open: bool) -> Result<Vec<DnsPort>, ServerError> {
    let bad = |why: &str| OptionsError::BadAddress { address: url.to_owned(), why: why.to_owned() };
    if address::scheme(url) != Ok(None) {
        return Err(bad("a DNS address must have the form host:port").into());
    }
    let addresses = listen_addresses(url, may_be_open).map_err(|error| match error {
        OptionsError::InsecureAddress { .. } => bad(DNS_IS_OPEN),
        error => error,
    })?;
    let bind = |address| DnsPort::bind(address).map_err(|source| not_bound(address, source));
    addresses.into_iter().map(bind).collect()
}

const DNS_IS_OPEN: &str = "it is reachable from other machines, and DNS reveals service addresses \
    without authentication; listen on 127.0.0.1, or allow this with --open-dns";

fn not_bound(address: SocketAddr, source: io::Error) -> ServerError {
    match source.kind() {
        io::ErrorKind::AddrInUse => ServerError::AddressInUse { address: address.to_string() },
        _ => ServerError::Listen { address: address.to_string(), source },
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
    fn a_taken_port_is_named() {
        let mut options = ServerOptions::new("unused", "n1");
        let first = Listeners::bind(&options).unwrap();
        let taken = first.client_addresses()[0].to_string();
        options.listen_peer = vec![taken.clone()];
        match Listeners::bind(&options) {
            Err(ServerError::AddressInUse { address }) => assert_eq!(address, taken),
            other => panic!("{other:?}"),
        }
    }
}

//! The sockets a server listens on, bound before anything else can go wrong with them.

use std::io;
use std::net::SocketAddr;

use synod_base::address;
use synod_net::listen::{
    BindError, Bound, Protection, TokioBound, addresses, are_loopback, bind_all, listen_addresses,
    not_bound, urls,
};

use crate::error::ServerError;
use crate::faces::dns::DnsPort;
use crate::options::ServerOptions;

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

/// Binds each of these, but for those that are taken if the options allow that.
fn bind_free<S>(
    options: &ServerOptions,
    urls: &[String],
    bind: impl Fn(String) -> Result<Vec<S>, BindError>,
) -> Result<Vec<S>, BindError> {
    let mut sockets = Vec::new();
    for url in address::urls(urls) {
        match bind(url) {
            Err(BindError::AddressInUse { .. }) if options.skip_taken_ports => {}
            bound => sockets.extend(bound?),
        }
    }
    Ok(sockets)
}

fn bind_dns(url: &str, may_be_open: bool) -> Result<Vec<DnsPort>, BindError> {
    let bad = |why: &str| BindError::BadAddress { address: url.to_owned(), why: why.to_owned() };
    if address::scheme(url) != Ok(None) {
        return Err(bad("a DNS address must have the form host:port"));
    }
    let addresses = listen_addresses(url, may_be_open).map_err(|error| match error {
        BindError::InsecureAddress { .. } => bad(DNS_IS_OPEN),
        error => error,
    })?;
    let bind = |address| DnsPort::bind(address).map_err(|source| not_bound(address, source));
    addresses.into_iter().map(bind).collect()
}

const DNS_IS_OPEN: &str = "it is reachable from other machines, and DNS reveals service addresses \
    without authentication; listen on 127.0.0.1, or allow this with --open-dns";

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

//! A server's listening sockets. They are bound before the node starts, so that address errors come
//! first.

use std::io;
use std::net::SocketAddr;

use synod_api::etcd::cluster::ListenerPosition;
use synod_net::listen::{
    BindError, Bound, Protection, TokioBound, addresses, are_loopback, bind_all, urls,
};
use synod_protocol::{Endpoint, Listener, Sockets};

use crate::error::ServerError;
use crate::extra_options::{ExtraOptions, endpoints};
use crate::options::ServerOptions;
use crate::protocols::released::DiscoveryAddresses;

/// The bound sockets of the client, peer and metrics ports, and of the protocols' own listeners.
#[derive(Debug)]
pub struct Listeners {
    pub(crate) client: Vec<Bound>,
    /// For each socket of the client port.
    pub(crate) client_endpoints: Vec<Endpoint>,
    /// Likewise. `None` if clients are told all URLs.
    pub(crate) client_positions: Vec<Option<ListenerPosition>>,
    /// The URL of each position.
    pub(crate) paired_urls: Vec<String>,
    peer: Vec<Bound>,
    pub(crate) metrics: Vec<Bound>,
    pub(crate) protocols: Sockets,
    declared: Vec<&'static Listener>,
    /// An embedding program has bound them before the start.
    pub(crate) is_from_caller: bool,
}

impl Listeners {
    /// Binds the addresses in the options.
    pub fn bind(options: &ServerOptions) -> Result<Self, ServerError> {
        Self::bind_with(options, &ExtraOptions::default().merged(options))
    }

    pub(crate) fn bind_with(
        options: &ServerOptions,
        extra: &ExtraOptions,
    ) -> Result<Self, ServerError> {
        let wanted = |protection| if options.insecure { Protection::None } else { protection };
        let (client, peer) = (&options.client_tls, &options.peer_tls);
        // Clients need no certificates, because they can authenticate with passwords.
        let protection = wanted(Protection::Tls);
        let mut listeners = Listeners {
            client: Vec::new(),
            client_endpoints: Vec::new(),
            client_positions: Vec::new(),
            paired_urls: Vec::new(),
            peer: Vec::new(),
            metrics: Vec::new(),
            protocols: Sockets::default(),
            declared: extra.listeners().collect(),
            is_from_caller: false,
        };
        listeners.bind_client(options, &extra.client_endpoints, protection)?;
        listeners.peer = bind_all(&options.listen_peer, peer, wanted(Protection::Certificates))?;
        listeners.metrics = bind_all(&options.listen_metrics, client, Protection::None)?;
        for listener in extra.listeners() {
            for endpoint in endpoints(listener, &extra.settings)? {
                match listeners.protocols.bind_endpoint(
                    listener,
                    &endpoint,
                    &extra.settings,
                    client,
                    protection,
                ) {
                    Err(BindError::AddressInUse { .. }) if options.skip_taken_ports => {}
                    bound => bound?,
                }
            }
        }
        let certifies_all = options.client_tls.demands_certificates()
            && extra.settings.value(&crate::settings::CLIENT_CERT_PORTS).is_none();
        if !certifies_all && !crate::pki::is_secure(&extra.settings) {
            listeners.warn_if_unauthenticated();
        }
        Ok(listeners)
    }

    fn bind_client(
        &mut self,
        options: &ServerOptions,
        paired: &[Endpoint],
        protection: Protection,
    ) -> Result<(), BindError> {
        // A program may have replaced the addresses after they were paired.
        let is_paired = paired.iter().map(|entry| &entry.url).eq(&options.listen_client);
        let count = options.listen_client.len();
        for (index, url) in options.listen_client.iter().enumerate() {
            let sockets = bind_all(std::slice::from_ref(url), &options.client_tls, protection)?;
            let endpoint = if is_paired { paired[index].clone() } else { Endpoint::default() };
            if is_paired {
                let bound = sockets.first().map(Bound::url).unwrap_or_default();
                self.paired_urls.push(endpoint.advertised.clone().unwrap_or(bound));
            }
            for socket in sockets {
                self.client.push(socket);
                self.client_endpoints.push(endpoint.clone());
                self.client_positions.push(is_paired.then_some(ListenerPosition { index, count }));
            }
        }
        Ok(())
    }

    /// Without client certificates, TLS authenticates only the server.
    fn warn_if_unauthenticated(&self) {
        let is_open = |bound: &&Bound| {
            bound.is_tls && !bound.socket.local_addr().is_ok_and(|a| a.ip().is_loopback())
        };
        let mut sockets = self.for_clients().flatten();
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

    /// Where the protocols' own listeners are bound.
    #[must_use]
    pub fn discovery_addresses(&self) -> DiscoveryAddresses {
        let bound = |listener: &&Listener| (listener.name, addresses(self.protocols.tcp(listener)));
        DiscoveryAddresses::new(self.declared.iter().map(bound).collect())
    }

    /// Whether only this machine can reach the ports that accept writes.
    pub(crate) fn are_loopback(&self) -> bool {
        are_loopback(&self.peer) && self.for_clients().all(are_loopback)
    }

    pub(crate) fn are_peers_loopback(&self) -> bool {
        are_loopback(&self.peer)
    }

    /// The sockets of the client port, and of each listener that follows its TLS rules.
    fn for_clients(&self) -> impl Iterator<Item = &[Bound]> {
        let listeners = self.declared.iter().filter(|listener| listener.uses_client_tls());
        std::iter::once(&self.client[..]).chain(listeners.map(|own| self.protocols.tcp(own)))
    }

    /// The open ports that accept writes, each named as in its flag `--listen-NAME`. The peer port has no
    /// endpoints.
    pub(crate) fn by_name(&self) -> impl Iterator<Item = (&'static str, &[Bound], &[Endpoint])> {
        let mut all = vec![
            ("client", &self.client[..], &self.client_endpoints[..]),
            ("peer", &self.peer[..], &[]),
        ];
        for own in self.declared.iter().filter(|listener| listener.uses_client_tls()) {
            let name = own.listen.name.trim_start_matches("listen-");
            all.push((name, self.protocols.tcp(own), self.protocols.endpoints(own)));
        }
        all.into_iter().filter(|(_, sockets, _)| !sockets.is_empty())
    }

    /// Second handles on the peers' sockets, for the runtime this is called in.
    pub(crate) fn peers_to_tokio(&self) -> io::Result<Vec<TokioBound>> {
        let again = |bound: &Bound| {
            Bound { socket: bound.socket.try_clone()?, is_tls: bound.is_tls }.into_tokio()
        };
        self.peer.iter().map(again).collect()
    }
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

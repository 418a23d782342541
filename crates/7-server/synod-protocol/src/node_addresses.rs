//! [`NodeAddresses`]: where clients reach one node's port, as the node tells its peers.
//!
//! Its text is the first `HOST:PORT`, followed by `/KEY=HOST:PORT` for each endpoint that has a key. Older
//! nodes take that for the path of a URL, and ignore it.

use std::collections::BTreeMap;
use std::fmt;

use synod_base::address::host_and_port;

use crate::Endpoint;

/// An address for clients. An IPv6 host has no brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    pub host: String,
    pub port: u16,
}

/// The addresses of all endpoints of one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddresses {
    first: HostPort,
    by_key: BTreeMap<String, HostPort>,
}

impl NodeAddresses {
    /// Takes the address of each socket; `None` if there are none.
    pub fn new(sockets: &[(Endpoint, HostPort)]) -> Option<Self> {
        let mut by_key = BTreeMap::new();
        for (endpoint, address) in sockets {
            if let Some(key) = &endpoint.key {
                by_key.entry(key.clone()).or_insert_with(|| address.clone());
            }
        }
        Some(NodeAddresses { first: sockets.first()?.1.clone(), by_key })
    }

    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('/');
        let first = HostPort::parse(parts.next()?)?;
        let entry = |part: &str| {
            let (key, address) = part.split_once('=')?;
            Some((key.to_owned(), HostPort::parse(address)?))
        };
        Some(NodeAddresses { first, by_key: parts.map(entry).collect::<Option<_>>()? })
    }

    /// The address for a client that has come through `endpoint` of another node. The client of a named
    /// endpoint may be unable to reach any other, so it gets none if this node lacks that name.
    pub fn for_client_of(&self, endpoint: &Endpoint) -> Option<&HostPort> {
        let same = endpoint.key.as_ref().and_then(|key| self.by_key.get(key));
        same.or(endpoint.name.is_none().then_some(&self.first))
    }
}

impl fmt::Display for NodeAddresses {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.first.host, self.first.port)?;
        let mut others = self.by_key.iter();
        others.try_for_each(|(key, HostPort { host, port })| write!(out, "/{key}={host}:{port}"))
    }
}

impl HostPort {
    /// Takes `HOST:PORT` or a URL.
    pub fn parse(url: &str) -> Option<Self> {
        let (host, port) = host_and_port(url).rsplit_once(':')?;
        Some(HostPort { host: host.trim_matches(['[', ']']).into(), port: port.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use synod_base::address::endpoints;

    use super::*;

    fn pair(listen: &str, advertise: &str) -> Vec<Endpoint> {
        Endpoint::pair(&endpoints(&[listen]), &endpoints(&[advertise]), &[]).unwrap()
    }

    fn published(listen: &str, advertise: &str) -> String {
        let with_address = |own: Endpoint| {
            let address = HostPort::parse(own.advertised.as_ref().unwrap_or(&own.url)).unwrap();
            (own, address)
        };
        let sockets = Vec::from_iter(pair(listen, advertise).into_iter().map(with_address));
        NodeAddresses::new(&sockets).unwrap().to_string()
    }

    #[test]
    fn a_client_gets_the_corresponding_address_of_another_node() {
        for (own, other, expected) in [
            (("A://a:1,B://a:2", ""), ("B://b:4,A://[::1]:3", ""), [Some(3), Some(4)]),
            (("A://a:1,B://a:2", ""), ("A://b:3", ""), [Some(3), None]),
            (("a:1,a:2", "x:1,x:2"), ("b:1,b:2", "y:3,y:4"), [Some(3), Some(4)]),
            (("a:1,a:2", "x:1,x:2"), ("b:3", ""), [Some(3), Some(3)]),
            (("a:1,https://a:2", ""), ("https://b:4,b:3", ""), [Some(3), Some(4)]),
            (("a:1,127.0.0.1:1", ""), ("b:3,127.0.0.1:4", ""), [Some(3), Some(3)]),
        ] {
            let other = NodeAddresses::parse(&published(other.0, other.1)).unwrap();
            let port = |endpoint: Endpoint| Some(other.for_client_of(&endpoint)?.port);
            assert_eq!(
                Vec::from_iter(pair(own.0, own.1).into_iter().map(port)),
                expected,
                "{own:?}"
            );
        }
    }

    #[test]
    fn an_older_node_reads_the_first_address() {
        assert_eq!(host_and_port(&published("B://b:4,A://b:3", "")), "b:4");
    }
}

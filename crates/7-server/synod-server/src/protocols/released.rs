//! Maps the released fields that name Redis, Consul and DNS to those protocols' settings and listeners.
//! A new protocol needs nothing here.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use synod_protocol::{Listener, Settings};
use synod_redis_server as redis;

use super::{consul, dns};
use crate::options::ServerOptions;

/// Where a server listens besides its client and peer ports.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DiscoveryAddresses {
    pub consul: Vec<SocketAddr>,
    /// Both UDP and TCP.
    pub dns: Vec<SocketAddr>,
    pub redis: Vec<SocketAddr>,
    by_listener: BTreeMap<&'static str, Vec<SocketAddr>>,
}

impl DiscoveryAddresses {
    pub(crate) fn new(by_listener: BTreeMap<&'static str, Vec<SocketAddr>>) -> Self {
        let [consul, dns, redis] = [consul::LISTENER, dns::LISTENER, redis::LISTENER]
            .map(|listener| by_listener.get(listener.name).cloned().unwrap_or_default());
        DiscoveryAddresses { consul, dns, redis, by_listener }
    }

    /// The bound addresses of any protocol's listener.
    #[must_use]
    pub fn of(&self, listener: &Listener) -> &[SocketAddr] {
        self.by_listener.get(listener.name).map_or(&[], Vec::as_slice)
    }
}

impl ServerOptions {
    /// `listen_redis` as the other addresses are written: `https://` for `rediss://`.
    #[must_use]
    pub fn redis_urls(&self) -> Vec<String> {
        redis::LISTENER.listen_urls(&self.protocol_settings())
    }

    pub(crate) fn protocol_settings(&self) -> Settings {
        let mut settings = Settings::default();
        for (setting, values) in [
            (redis::LISTENER.listen, &self.listen_redis[..]),
            (redis::ADVERTISE_REDIS.untyped(), self.advertise_redis.as_slice()),
            (consul::LISTENER.listen, &self.listen_consul[..]),
            (dns::LISTENER.listen, &self.listen_dns[..]),
            (dns::ALLOW_REMOTE.untyped(), &[self.open_dns.to_string()][..]),
        ] {
            if !values.is_empty() {
                settings.set(&setting, &values.join(",")).expect("addresses are validated later");
            }
        }
        settings
    }
}

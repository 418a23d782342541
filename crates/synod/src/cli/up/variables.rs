//! The environment that points the usual clients of each protocol at a throwaway node.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Where a node listens.
#[derive(Debug)]
pub struct Addresses {
    pub client: SocketAddr,
    /// By the flag of `synod up` that chooses the port.
    pub protocols: BTreeMap<&'static str, SocketAddr>,
}

/// The key of a node that has authentication.
#[derive(Debug)]
pub struct RootKey {
    pub id: String,
    pub secret: String,
    pub password: String,
}

/// Credentials and settings for other servers. They must not reach this node, or lead a client past it.
pub const REMOVED: [&str; 25] = [
    "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    "AWS_SECURITY_TOKEN",
    "AWS_SESSION_TOKEN",
    "CONSUL_HTTP_AUTH",
    "CONSUL_HTTP_SSL",
    "CONSUL_HTTP_TOKEN",
    "CONSUL_HTTP_TOKEN_FILE",
    "ETCDCTL_CACERT",
    "ETCDCTL_CERT",
    "ETCDCTL_DISCOVERY_SRV",
    "ETCDCTL_KEY",
    "ETCDCTL_PASSWORD",
    "ETCDCTL_USER",
    "KAFKA_SASL_PASSWORD",
    "KAFKA_SASL_USERNAME",
    "REDISCLI_AUTH",
    "REDIS_PASSWORD",
    "REDIS_USERNAME",
    "SYNOD_CACERT",
    "SYNOD_CERT",
    "SYNOD_CLIENT_CONFIG",
    "SYNOD_JOB_TEAM",
    "SYNOD_KEY",
    "SYNOD_PASSWORD",
    "SYNOD_USER",
];

/// The names and values to set. `region` is the one that the user has set, if any.
pub fn variables(
    addresses: &Addresses,
    key: Option<&RootKey>,
    region: Option<&str>,
) -> BTreeMap<&'static str, String> {
    let mut all = BTreeMap::new();
    let mut set = |names: &[&'static str], value: &str| {
        all.extend(names.iter().map(|name| (*name, value.to_owned())));
    };
    let client = format!("http://{}", addresses.client);
    set(&["SYNOD_ENDPOINTS", "ETCD_ENDPOINTS", "ETCDCTL_ENDPOINTS"], &client);
    let mut login = String::new();
    if let Some(RootKey { password, .. }) = key {
        set(&["SYNOD_USER", "ETCDCTL_USER", "CONSUL_HTTP_TOKEN"], &format!("root:{password}"));
        set(&["REDIS_USERNAME", "KAFKA_SASL_USERNAME"], "root");
        set(&["REDIS_PASSWORD", "KAFKA_SASL_PASSWORD"], password);
        login = format!("root:{}@", utf8_percent_encode(password, NON_ALPHANUMERIC));
    }
    for (flag, socket) in &addresses.protocols {
        let address = &socket.to_string();
        match *flag {
            "redis-port" => {
                set(&["REDIS_URL"], &format!("redis://{login}{address}"));
                set(&["REDIS_HOST"], &socket.ip().to_string());
                set(&["REDIS_PORT"], &socket.port().to_string());
            }
            "kafka-port" => set(&["KAFKA_BOOTSTRAP_SERVERS", "KAFKA_BROKERS"], address),
            "s3-port" => {
                set(&["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"], &format!("http://{address}"));
                set(&["AWS_ACCESS_KEY_ID"], key.map_or(ANY_KEY, |key| &key.id));
                set(&["AWS_SECRET_ACCESS_KEY"], key.map_or(ANY_KEY, |key| &key.secret));
                set(&["AWS_REGION", "AWS_DEFAULT_REGION"], region.unwrap_or("us-east-1"));
                set(&["AWS_ALLOW_HTTP"], "true");
            }
            "consul-port" => set(&["CONSUL_HTTP_ADDR"], address),
            // The port needs MySQL servers behind it, so `MYSQL_HOST` keeps naming the user's own.
            "mysql-port" => set(&["SYNOD_MYSQL_ADDRESS"], address),
            "dns-port" => set(&["SYNOD_DNS_ADDRESS"], address),
            _ => {}
        }
    }
    all
}

/// A node without authentication accepts any key, but most clients need one.
const ANY_KEY: &str = "synod-development";

#[cfg(test)]
mod tests {
    use super::super::protocols::listeners;
    use super::*;

    #[test]
    fn every_port_of_the_node_has_a_variable() {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let ports = listeners().zip(2000..).map(|((_, port), number)| (port.flag, address(number)));
        let addresses = Addresses { client: address(1000), protocols: ports.collect() };
        let all = variables(&addresses, None, None);
        for (flag, address) in &addresses.protocols {
            assert!(all.values().any(|value| value.ends_with(&address.to_string())), "{flag}");
        }
    }
}

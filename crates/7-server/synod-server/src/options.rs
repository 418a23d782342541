//! [`ServerOptions`]: a server's settings as plain data. The binary parses flags and files into it. It is
//! validated here, before a port is opened or a file is touched.

use std::path::PathBuf;
use std::time::Duration;

use synod_base::address::{self, AddressError, Scheme, host_and_port};
use synod_net::auth::JwtOptions;
use synod_net::tls::{TlsOptions, TlsRules};
use synod_worker::JobsOptions;

use crate::error::OptionsError;

/// Whether the first start founds a cluster or joins one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum InitialState {
    /// All members of `initial_cluster` start together for the first time.
    #[default]
    New,
    /// This member was added to a running cluster (`member add`) and asks it for its id.
    Existing,
}

/// How much history of the keys stays readable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeepHistory {
    /// That of so long.
    For(Duration),
    /// So many revisions.
    Revisions(i64),
}

/// A server's settings. Only the first start of a data folder looks at `initial_cluster` and
/// `initial_state`; later ones know their cluster from the folder.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Where everything is kept. Created if missing.
    pub data: PathBuf,
    /// This member's name; unique in the cluster.
    pub name: String,
    /// Where clients connect: `host:port`, `http://host:port` or `https://host:port`; port 0 picks a free
    /// one. Without a scheme TLS is spoken if there is a certificate.
    pub listen_client: Vec<String>,
    /// Where peers connect.
    pub listen_peer: Vec<String>,
    /// Where metrics and health can be read besides, without anything else; such an address may be open to
    /// other machines. `https://` has the certificate of the clients' port.
    pub listen_metrics: Vec<String>,
    /// Where Consul's HTTP API is besides, without anything else; by the rules of `listen_client`.
    pub listen_consul: Vec<String>,
    /// Where Redis's clients connect, by the rules of `listen_client`; also `redis://` and `rediss://`.
    pub listen_redis: Vec<String>,
    /// The `host:port` that they are told; `None`: where it listens.
    pub advertise_redis: Option<String>,
    /// Where services are found by DNS, over UDP and TCP: `host:port`.
    pub listen_dns: Vec<String>,
    /// DNS may listen beyond loopback, although it cannot ask anybody who they are.
    pub open_dns: bool,
    /// Skip the addresses of protocols' own listeners, such as `listen_redis`, that are in use.
    pub skip_taken_ports: bool,
    /// URLs that clients are told; empty: where it listens.
    pub advertise_client: Vec<String>,
    /// URLs that peers are told; empty: this name's entry in `initial_cluster`, else where it listens.
    pub advertise_peer: Vec<String>,
    /// Name and peer URL of every first member, this one included; empty: this one alone. A member
    /// with several peer URLs has several entries.
    pub initial_cluster: Vec<(String, String)>,
    /// Found or join.
    pub initial_state: InitialState,
    /// Tells clusters apart whose members have the same names and addresses.
    pub cluster_token: String,
    /// The certificates of the clients' port.
    pub client_tls: TlsOptions,
    /// Those of the peers' port.
    pub peer_tls: TlsOptions,
    /// What holds for all TLS of this node.
    pub tls_rules: TlsRules,
    /// Listen beyond loopback although nothing is encrypted and nobody is asked who they are.
    pub insecure: bool,
    /// Refuse writes when the data folder's file system has less than this free, in bytes.
    pub disk_reserve_bytes: u64,
    /// Client connections open at once; one more is closed at once.
    pub max_client_connections: usize,
    /// A client that connects speaks within this time, or is disconnected: a first request, or HTTP/2's
    /// preface.
    pub first_request_timeout: Duration,
    /// How long a member that joins looks for itself in the running cluster.
    pub join_timeout: Duration,
    /// How much history is kept; `None`: all, until somebody asks for a compaction.
    pub keep_history: Option<KeepHistory>,
    /// JSON web tokens instead of those that the cluster signs by itself.
    pub jwt: Option<JwtOptions>,
    /// A token of the cluster is good for so long after it was last used.
    pub auth_token_ttl: Duration,
    /// How slowly passwords are hashed: bcrypt's cost, from 4 to 31. Each one more takes twice the time.
    pub bcrypt_cost: u32,
    /// Whether and how it takes part in MapReduce jobs.
    pub jobs: JobsOptions,
    /// Whether checks of services may run programs, with the rights of this process.
    pub check_commands: bool,
    /// Heartbeats, elections, request timeouts.
    pub timing: synod_node::Timing,
    /// How the node treats its clients.
    pub rules: synod_node::Rules,
}

impl ServerOptions {
    /// A server of this name, alone, on free loopback ports.
    #[must_use]
    pub fn new(data: impl Into<PathBuf>, name: impl Into<String>) -> Self {
        ServerOptions {
            data: data.into(),
            name: name.into(),
            listen_client: vec!["127.0.0.1:0".into()],
            listen_peer: vec!["127.0.0.1:0".into()],
            listen_metrics: Vec::new(),
            listen_consul: Vec::new(),
            listen_redis: Vec::new(),
            advertise_redis: None,
            listen_dns: Vec::new(),
            open_dns: false,
            skip_taken_ports: false,
            advertise_client: Vec::new(),
            advertise_peer: Vec::new(),
            initial_cluster: Vec::new(),
            initial_state: InitialState::New,
            cluster_token: DEFAULT_CLUSTER_TOKEN.into(),
            client_tls: TlsOptions::default(),
            peer_tls: TlsOptions::default(),
            tls_rules: TlsRules::default(),
            insecure: false,
            disk_reserve_bytes: 64 * 1024 * 1024,
            max_client_connections: 10_000,
            first_request_timeout: Duration::from_secs(10),
            join_timeout: Duration::from_secs(30),
            keep_history: None,
            jwt: None,
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: 10,
            jobs: JobsOptions::default(),
            check_commands: false,
            timing: synod_node::Timing::default(),
            rules: synod_node::Rules::default(),
        }
    }

    /// With its addresses read by the rule of [`synod_base::address`]; refuses what cannot work whatever
    /// the machine looks like.
    pub(crate) fn checked(mut self) -> Result<Self, OptionsError> {
        for urls in [
            &mut self.listen_client,
            &mut self.listen_peer,
            &mut self.listen_metrics,
            &mut self.advertise_client,
            &mut self.advertise_peer,
        ] {
            *urls = address::urls(urls);
        }
        // Nobody listens at these, so an entry that is empty means what leaving it out does.
        self.advertise_client.retain(|url| !url.is_empty());
        for (_, url) in &mut self.initial_cluster {
            *url = url.trim().to_owned();
        }
        self.check()?;
        Ok(self)
    }

    fn check(&self) -> Result<(), OptionsError> {
        if self.name.is_empty() {
            return Err(OptionsError::NoName);
        }
        if self.listen_client.is_empty() || self.listen_peer.is_empty() {
            return Err(OptionsError::NoListenAddress);
        }
        if !self.initial_cluster.is_empty()
            && !self.initial_cluster.iter().any(|(name, _)| *name == self.name)
        {
            let names = self.initial_cluster.iter().map(|(name, _)| name.clone()).collect();
            return Err(OptionsError::NotInInitialCluster { name: self.name.clone(), names });
        }
        let mut urls: Vec<&str> =
            self.initial_cluster.iter().map(|(_, url)| host_and_port(url)).collect();
        urls.sort_unstable();
        if let Some(twice) = urls.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(OptionsError::PeerUrlTwice { url: twice[0].to_owned() });
        }
        let listened =
            self.listen_client.iter().chain(&self.listen_peer).chain(&self.listen_metrics);
        let advertised =
            self.initial_cluster.iter().map(|(_, url)| url).chain(&self.advertise_peer);
        for url in listened.chain(advertised) {
            check_url(url)?;
        }
        self.check_tls()?;
        Ok(self.jobs.check()?)
    }

    fn check_tls(&self) -> Result<(), OptionsError> {
        let refused =
            |error: synod_net::tls::TlsError| OptionsError::Tls { what: error.to_string() };
        self.tls_rules.check().map_err(refused)?;
        for (tls, urls) in [
            (&self.client_tls, &self.listen_client),
            (&self.client_tls, &self.listen_metrics),
            (&self.peer_tls, &self.listen_peer),
        ] {
            tls.check().map_err(refused)?;
            check_certificate(tls, urls)?;
        }
        Ok(())
    }

    /// The peer URLs that this member is known by; empty if only its listeners can tell.
    pub(crate) fn advertised_peer_urls(&self) -> Vec<String> {
        if !self.advertise_peer.is_empty() {
            return self.advertise_peer.clone();
        }
        let own = self.initial_cluster.iter().filter(|(name, _)| *name == self.name);
        own.map(|(_, url)| url.clone()).collect()
    }
}

/// Refuses an `https://` address on a port without a certificate.
pub(crate) fn check_certificate(tls: &TlsOptions, urls: &[String]) -> Result<(), OptionsError> {
    match urls.iter().find(|url| address::scheme(url) == Ok(Some(Scheme::Tls))) {
        Some(url) if !tls.is_on() => Err(OptionsError::NoCertificate { address: url.clone() }),
        _ => Ok(()),
    }
}

pub(crate) fn check_url(url: &str) -> Result<(), OptionsError> {
    let bad = |error: AddressError| OptionsError::BadAddress {
        address: url.to_owned(),
        why: error.to_string(),
    };
    address::check(url).map(drop).map_err(bad)
}

/// The token of clusters that were not given one.
pub const DEFAULT_CLUSTER_TOKEN: &str = "synod-cluster";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_in_lists_of_addresses_do_not_count_and_empty_entries_are_refused() {
        let mut options = ServerOptions::new("unused", "n1");
        options.listen_client = vec!["127.0.0.1:0, http://127.0.0.1:0 ".into(), " [::1]:0".into()];
        options.advertise_client = vec!["http://a:1, https://front:443".into()];
        options.initial_cluster = vec![("n1".into(), " http://a:2".into())];
        let checked = options.clone().checked().unwrap();
        assert_eq!(checked.listen_client, ["127.0.0.1:0", "http://127.0.0.1:0", "[::1]:0"]);
        assert_eq!(checked.advertise_client, ["http://a:1", "https://front:443"]);
        assert_eq!(checked.advertised_peer_urls(), ["http://a:2"]);
        let lists: [fn(&mut ServerOptions) -> &mut Vec<String>; 3] = [
            |options| &mut options.listen_client,
            |options| &mut options.listen_peer,
            |options| &mut options.advertise_peer,
        ];
        for list in lists {
            let mut options = options.clone();
            *list(&mut options) = vec!["127.0.0.1:1,".into()];
            let refused = options.checked().map(drop);
            assert!(matches!(refused, Err(OptionsError::BadAddress { .. })), "{refused:?}");
        }
    }

    #[test]
    fn memory_that_is_too_little_for_the_tasks_of_jobs_is_refused() {
        let mut options = ServerOptions::new("unused", "n1");
        options.jobs.slots = Some(4);
        options.jobs.memory_bytes = Some((4 << 20) - 1);
        let refused = options.check().unwrap_err().to_string();
        assert!(refused.contains("4194304") && refused.contains("--job-memory"), "{refused}");
        options.jobs.memory_bytes = Some(4 << 20);
        assert!(options.check().is_ok());
        options.jobs.memory_bytes = Some(1);
        options.jobs.enabled = false;
        assert!(options.check().is_ok());
    }

    #[test]
    fn a_name_that_is_not_in_the_initial_cluster_is_refused() {
        let mut options = ServerOptions::new("unused", "n4");
        options.initial_cluster = vec![("n1".into(), "127.0.0.1:1".into())];
        assert!(matches!(options.check(), Err(OptionsError::NotInInitialCluster { .. })));
        options.initial_cluster.push(("n4".into(), "http://127.0.0.1:1".into()));
        assert!(matches!(options.check(), Err(OptionsError::PeerUrlTwice { .. })));
        options.initial_cluster[1].1 = "http://127.0.0.1:2".into();
        assert!(options.check().is_ok());
        assert_eq!(options.advertised_peer_urls(), ["http://127.0.0.1:2"]);
    }
}

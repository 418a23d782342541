//! What a channel is told.

use std::time::Duration;

use synod_client::tls::Tls;

/// How a channel calls.
#[derive(Clone, Debug)]
pub struct ChannelOptions {
    /// How an instance is chosen.
    pub balance: Balance,
    /// The caller's. Instances elsewhere are used when none in it has room or can be reached.
    pub zone: Option<String>,
    /// For a call with all its attempts and its whole answer. A shorter one of the request holds instead.
    pub timeout: Option<Duration>,
    /// For a connection to an instance.
    pub connect_timeout: Duration,
    /// Methods with one answer that may be done twice, as `/package.Service/Method`. Others are tried again
    /// only if no instance has begun them.
    pub idempotent: Vec<String>,
    /// For instances that speak TLS; their certificates name the host that they have registered.
    pub tls: Option<Tls>,
    /// What a drain that waits for this channel calls it.
    pub name: String,
}

/// How an instance is chosen. Either way by their weights, and none gets more than its capacity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Balance {
    /// Of two that are drawn, the one with fewer open calls.
    LeastLoad,
    /// The same instance for the same value of a header; when one comes or goes only its share moves. Calls
    /// without it go by load.
    RingHash {
        /// Its name: a key of gRPC's metadata.
        header: String,
    },
}

impl Default for ChannelOptions {
    fn default() -> Self {
        ChannelOptions {
            balance: Balance::LeastLoad,
            zone: None,
            timeout: None,
            connect_timeout: Duration::from_secs(2),
            idempotent: Vec::new(),
            tls: None,
            name: format!("a channel of process {}", std::process::id()),
        }
    }
}

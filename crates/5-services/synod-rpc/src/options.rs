//! Channel options.

use std::time::Duration;

use synod_client::tls::Tls;

/// The balancing, timeout, retry and TLS settings of a channel.
#[derive(Clone, Debug)]
pub struct ChannelOptions {
    /// How an instance is chosen.
    pub balance: Balance,
    /// The caller's zone. Other zones are used when all its instances are at capacity or unreachable.
    pub zone: Option<String>,
    /// Covers all attempts and the whole response. A shorter timeout on the request takes precedence.
    pub timeout: Option<Duration>,
    /// For a connection to an instance.
    pub connect_timeout: Duration,
    /// Methods with a single response that are safe to execute twice, as `/package.Service/Method`. Other
    /// methods are retried only if they certainly have not started.
    pub idempotent: Vec<String>,
    /// Enables TLS. An instance's certificate must be valid for its registered host.
    pub tls: Option<Tls>,
    /// Identifies this channel in the messages of a drain that waits for it.
    pub name: String,
}

/// The load balancing policy. Both policies respect weights and capacities.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Balance {
    /// Power of two choices: of two random instances, the one with fewer calls in flight.
    LeastLoad,
    /// Consistent hashing on a header's value: adding or removing an instance moves only its share. Calls
    /// without the header use `LeastLoad`.
    RingHash {
        /// A gRPC metadata key.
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

//! [`ExtraOptions`]: the settings that are not in [`ServerOptions`](crate::ServerOptions).
//!
//! Programs may construct `ServerOptions` with a struct literal, so it cannot gain fields.

use synod_api::consul::Datacenter;
use synod_redis::RedisMode;

/// Further settings of a server. Start from the default and assign fields.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ExtraOptions {
    /// The datacenter's name in the Consul API and in DNS. Use the same on all nodes.
    pub datacenter: Datacenter,
    /// Whether Redis clients see a standalone server or a Redis Cluster.
    pub redis_mode: RedisMode,
}

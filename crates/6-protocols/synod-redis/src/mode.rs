//! [`RedisMode`]: whether a node presents itself as a standalone server or as a Redis Cluster node,
//! and which clients the default mode treats as standalone.

/// How a node presents itself to Redis clients. All nodes of a cluster should have the same mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum RedisMode {
    /// Standalone and cluster clients share the port. Cluster clients see one master for all
    /// slots. Known clients that detect the mode themselves see a standalone server.
    #[default]
    Auto,
    /// Every client sees a standalone server, and `CLUSTER` commands fail.
    Standalone,
    /// Every client sees a Redis Cluster whose masters are the partition leaders.
    Cluster,
}

impl RedisMode {
    /// The mode of a connection after `CLIENT SETINFO LIB-NAME`. Wrappers add a suffix to the name.
    pub(crate) fn for_library(self, name: &[u8]) -> RedisMode {
        let detects_mode = [&b"rueidis"[..], b"SE.Redis", b"NRedisStack", b"valkey("]
            .iter()
            .any(|prefix| name.starts_with(prefix))
            // The Valkey fork of rueidis. Other libraries start with the same word.
            || name == b"valkey";
        // The import reads and writes the whole keyspace through one node.
        if name == b"synod-import" || (self == RedisMode::Auto && detects_mode) {
            return RedisMode::Standalone;
        }
        self
    }

    /// The mode of a connection after `CLIENT SETNAME`. Older versions of StackExchange.Redis send
    /// no library name, but their default client name is `HOST(SE.Redis-vVERSION)`.
    pub(crate) fn for_client_name(self, name: &[u8]) -> RedisMode {
        const MARK: &[u8] = b"(SE.Redis-v";
        if self == RedisMode::Auto && name.windows(MARK.len()).any(|part| part == MARK) {
            return RedisMode::Standalone;
        }
        self
    }
}

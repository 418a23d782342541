//! Declares the Redis port and settings.

use synod_protocol::{
    DefaultPort, Listener, Protocol, SettingType, Settings, TypedSetting, declare_settings,
    setting_type,
};
use synod_redis::RedisMode;

use crate::server::start;

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol = Protocol { listeners: &[LISTENER], settings: SETTINGS, start };

/// The addresses to give to Redis clients, separated by commas.
pub const ADVERTISE_REDIS: TypedSetting<String> = TypedSetting::new(
    "advertise-redis",
    SettingType::ADDRESS_LIST,
    "Address to advertise to the Redis Cluster and Sentinel clients of each listener, by name or \
     position [default: the listen address]",
);

/// The port for Redis clients.
pub const LISTENER: Listener = Listener {
    advertise: Some(ADVERTISE_REDIS.untyped()),
    schemes: &[("redis", "http"), ("rediss", "https")],
    default_port: Some(DefaultPort {
        flag: "redis-port",
        help: "Redis port of the first node, skipped if in use; each further node adds 10; 0 picks \
               free ports [default: 6379]",
        port: 6379,
        on_every_node: true,
    }),
    ..Listener::new(
        "Redis's protocol",
        "listen-redis",
        "Addresses to listen on for Redis clients, such as 127.0.0.1:6379 or NAME://127.0.0.1:6379 \
         [default: disabled]",
    )
};

declare_settings! {
    const SETTINGS;
    /// How this node presents itself to Redis clients; use the same on all nodes [default: auto]
    pub REDIS_MODE: RedisMode = "redis-mode", setting_type!(RedisMode, "MODE", [
        "auto" => RedisMode::Auto,
        "Serve standalone and cluster clients; known clients that detect the mode see standalone";
        "standalone" => RedisMode::Standalone,
        "Reject CLUSTER commands, as a standalone Redis does";
        "cluster" => RedisMode::Cluster,
        "Appear as a Redis Cluster whose masters are the partition leaders";
    ]), up_help: "How the nodes present themselves to Redis clients [default: auto]";
}

pub(crate) fn mode(settings: &Settings) -> RedisMode {
    settings.value(&REDIS_MODE).unwrap_or_default()
}

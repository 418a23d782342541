//! The server side of the Redis protocol: its port, users and ACLs, and the `SYNOD.*` commands.
//!
//! `synod-redis` serves each connection.
//! The manuals are `docs/guides/redis-access.md` and `docs/guides/redis-objects.md`.

mod acl;
mod addresses;
mod args;
mod client;
mod console;
mod doctor;
mod durability;
mod metrics;
mod objects;
mod permissions;
mod process;
mod protocol;
mod rdb_export;
mod rdb_files;
mod rdb_sources;
mod rdb_stream;
mod server;

pub use permissions::access;
pub use protocol::{ADVERTISE_REDIS, LISTENER, PROTOCOL, REDIS_MODE};
pub use rdb_stream::RdbStream;
use server::RedisServer;

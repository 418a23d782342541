//! The server side of the Redis protocol: its port, users and ACLs, and the `SYNOD.*` commands.
//!
//! `synod-redis` serves each connection. The manuals are `docs/redis-access.md` and `docs/redis-objects.md`.

mod acl;
mod addresses;
mod guest;
mod metrics;
mod objects;
mod protocol;
mod rights;
mod rules;
mod server;
mod words;

pub use protocol::{LISTENER, PROTOCOL};
use server::Door;

//! The key layout of Consul's KV and sessions, under `synod/consul/`.
//!
//! | key | value |
//! |---|---|
//! | `kv/KEY` | the value; with flags: a magic prefix, eight bytes of flags, the value |
//! | `locks/KEY` | the lock index and holder as JSON; never written without `kv/KEY` |
//! | `delays/KEY` | exists during the lock delay, under a lease |
//! | `sessions/ID` | a session as JSON, kept until all its locks are released |
//! | `alive/ID` | exists while the session is valid; under a lease if it has a TTL |

use bytes::Bytes;
use synod_request::kv::KeyRange;

/// The range of all these keys.
#[must_use]
pub fn all() -> KeyRange {
    KeyRange::prefix("synod/consul/")
}

/// The range whose permissions control access to sessions.
#[must_use]
pub fn sessions() -> KeyRange {
    KeyRange::prefix(SESSIONS)
}

pub(super) fn key(space: &[u8], name: impl AsRef<[u8]>) -> Bytes {
    [space, name.as_ref()].concat().into()
}

pub(super) const VALUES: &[u8] = b"synod/consul/kv/";
pub(super) const LOCKS: &[u8] = b"synod/consul/locks/";
pub(super) const DELAYS: &[u8] = b"synod/consul/delays/";
pub(super) const SESSIONS: &[u8] = b"synod/consul/sessions/";
pub(super) const ALIVE: &[u8] = b"synod/consul/alive/";

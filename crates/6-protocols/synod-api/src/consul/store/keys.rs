//! Where Consul's KV and sessions stand in the store, below `synod/consul/`.
//!
//! | key | what |
//! |---|---|
//! | `kv/KEY` | the value; with flags: a mark, the flags in eight bytes, the value |
//! | `locks/KEY` | JSON: how often it was locked, and by whom it is. Never written without `kv/KEY` |
//! | `delays/KEY` | there, by a lease, while it may not be locked |
//! | `sessions/ID` | JSON: a session, until all its keys are let go |
//! | `alive/ID` | there while the session holds; by a lease, if it has a time to live |

use bytes::Bytes;
use synod_request::kv::KeyRange;

/// All of them.
#[must_use]
pub fn all() -> KeyRange {
    KeyRange::prefix("synod/consul/")
}

/// Rights to sessions are rights to these.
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

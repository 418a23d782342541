//! The key layout of the registry. Permissions on a service's keys control access to the service.
//!
//! | key | value |
//! |---|---|
//! | `synod/services/SERVICE/ID` | an [`InstanceRecord`](crate::InstanceRecord) as JSON |
//! | `synod/services/SERVICE/ID/CHECK` | a TTL check's heartbeat, whose lease ends when the report expires |
//! | `synod/routers/SERVICE/LEASE` | a router and the instances it has released; no SERVICE for a node |
//! | `synod/routers//SERVICE/LEASE` | the same for the mesh proxy of SERVICE, which routes to all services |
//! | `synod/checker/` | the lock that elects the health checker |
//!
//! In names, `%` is escaped as `%25` and `/` as `%2F`.

use bytes::Bytes;
use synod_request::kv::KeyRange;

/// The key range of all services.
#[must_use]
pub fn all() -> KeyRange {
    KeyRange::prefix(SERVICES)
}

/// The key range of one service.
#[must_use]
pub fn of_service(service: &str) -> KeyRange {
    KeyRange::prefix(instance(service, ""))
}

pub(crate) fn instance(service: &str, id: &str) -> Bytes {
    format!("{SERVICES}{}", path(service, id)).into()
}

pub(crate) fn router(service: &str, lease: &str) -> Bytes {
    format!("synod/routers/{}", path(service, lease)).into()
}

/// The prefix under which the mesh proxies of a service register as routers.
#[doc(hidden)]
#[must_use]
pub fn proxy_routers(service: &str) -> String {
    format!("synod/routers//{}", path(service, ""))
}

pub(crate) fn path(service: &str, id: &str) -> String {
    format!("{}/{}", escaped(service), escaped(id))
}

pub(crate) fn heartbeat(service: &str, id: &str, check: &str) -> Bytes {
    format!("{SERVICES}{}/{}", path(service, id), escaped(check)).into()
}

/// Parses a key into service, instance ID and, for a heartbeat, check ID.
pub(crate) fn names_in(key: &[u8]) -> Option<(String, String, Option<String>)> {
    let names = std::str::from_utf8(key).ok()?.strip_prefix(SERVICES)?;
    let mut names = names.splitn(3, '/').map(|name| name.replace("%2F", "/").replace("%25", "%"));
    Some((names.next()?, names.next()?, names.next()))
}

/// Not URL encoding: stored keys contain all other characters, including non-ASCII ones, unescaped.
fn escaped(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F")
}

pub(crate) const CHECKER: &[u8] = b"synod/checker";
/// The prefix of the keys of all services.
pub const SERVICES: &str = "synod/services/";

//! Where the registry stands in the store. Rights to a service are rights to its keys.
//!
//! | key | what |
//! |---|---|
//! | `synod/services/SERVICE/ID` | an instance: [`Listed`](crate::Listed) as JSON |
//! | `synod/services/SERVICE/ID/CHECK` | a pulse: there while the last report of a check holds, by a lease |
//! | `synod/routers/SERVICE/LEASE` | who sends calls there, and what it has let go; no SERVICE: a node |
//! | `synod/checker/` | the lock of whoever probes |
//!
//! In names `%` stands as `%25` and `/` as `%2F`.

use bytes::Bytes;
use synod_request::kv::KeyRange;

/// Those of all services.
#[must_use]
pub fn all() -> KeyRange {
    KeyRange::prefix(SERVICES)
}

/// Those of one service.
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

pub(crate) fn path(service: &str, id: &str) -> String {
    format!("{}/{}", escaped(service), escaped(id))
}

pub(crate) fn pulse(service: &str, id: &str, check: &str) -> Bytes {
    format!("{SERVICES}{}/{}", path(service, id), escaped(check)).into()
}

/// Service and instance; the check, too, if it is a pulse.
pub(crate) fn names_in(key: &[u8]) -> Option<(String, String, Option<String>)> {
    let names = std::str::from_utf8(key).ok()?.strip_prefix(SERVICES)?;
    let mut names = names.splitn(3, '/').map(|name| name.replace("%2F", "/").replace("%25", "%"));
    Some((names.next()?, names.next()?, names.next()))
}

fn escaped(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F")
}

pub(crate) const CHECKER: &[u8] = b"synod/checker";
const SERVICES: &str = "synod/services/";

//! Which route files a user may store, and which other records act as routes. A route can send a secret to
//! any address, so whoever adds or changes it must be able to read its secrets. The routes of others may stay
//! as they are.

use synod_registry::InstanceRecord;
use toml::{Table, Value};

use crate::keys;
use crate::route::{OPT_IN_TAG, Route};
use crate::store::{MAX_FILE_BYTES, decode_value, texts_agree};

/// Whether gateways use the value of this key as their routes, now or after a rollback.
#[must_use]
pub fn holds_routes(key: &[u8]) -> bool {
    key == keys::ROUTES.as_bytes() || key.starts_with(keys::VERSIONS.as_bytes())
}

/// The host and port that the record of an instance publishes without a route, if it has the tag for that.
#[must_use]
pub fn published_address(record: &[u8]) -> Option<(String, u16)> {
    let instance = serde_json::from_slice::<InstanceRecord>(record).ok()?.instance;
    instance.tags.iter().any(|tag| tag == OPT_IN_TAG).then_some((instance.host, instance.port))
}

/// Whether a user who `may_read` some secrets, by name, may store the record `new` beside `current`. One
/// that cannot be parsed is refused, because a gateway of another release may understand it.
#[must_use]
pub fn may_store(new: &[u8], current: &[u8], may_read: &dyn Fn(&str) -> bool) -> bool {
    let Some(mut routes) = entries(new).filter(|_| texts_agree(new)) else { return false };
    routes.retain(|entry| !parse(entry).is_some_and(|route| route.secrets().all(may_read)));
    if routes.is_empty() {
        return true;
    }
    let current = entries(current).unwrap_or_default();
    routes.iter().all(|entry| current.contains(entry))
}

fn entries(record: &[u8]) -> Option<Vec<Value>> {
    let text = decode_value(record).ok().filter(|own| own.text.len() <= MAX_FILE_BYTES)?.text;
    let mut file: Table = text.parse().ok()?;
    match file.remove("route").unwrap_or(Value::Array(Vec::new())) {
        Value::Array(entries) if file.is_empty() => Some(entries),
        _ => None,
    }
}

fn parse(entry: &Value) -> Option<Route> {
    let mut entry = entry.as_table()?.clone();
    // This runs on a node's event loop, and a pattern can be slow to compile.
    entry.remove("path_regex");
    toml::from_str(&entry.to_string()).ok()
}

//! The route file for gateways of earlier releases. They reject a whole file for one unknown key, and would
//! keep serving an earlier version without its guards, or start without any route.

use toml::{Table, Value};

use crate::route::Route;
use crate::store::MAX_FILE_BYTES;
use crate::table::{InvalidRoutes, RouteTable, covers};

/// Validates a file. If it has newer keys, returns one in which every request that might match such a route
/// gets 503, and the other routes are unchanged. Near the size limit, all requests get 503.
pub fn for_schema_0(text: &str) -> Result<Option<String>, InvalidRoutes> {
    let table = RouteTable::parse(text)?;
    let file: Table = text.parse().expect("it has been parsed");
    let entries = file.get("route").and_then(Value::as_array).into_iter().flatten();
    let (mut reduced, mut reachable, mut has_changed) = (Vec::new(), Vec::new(), false);
    for (route, entry) in table.routes().iter().zip(entries) {
        let mut entry = entry.as_table().cloned().unwrap_or_default();
        let is_known = |key: &String| MATCH_KEYS.contains(&&**key) || OTHER_KEYS.contains(&&**key);
        if !entry.keys().all(is_known) || route.targets.iter().any(|one| !one.addresses.is_empty())
        {
            refuse(&mut entry, &MATCH_KEYS);
            has_changed = true;
        }
        let widened = Route { path_regex: None, scheme: None, port: None, ..route.clone() };
        if reachable.iter().any(|earlier| covers(earlier, &widened)) {
            // An unreachable route is an error, but its host must not get an implicit route.
            refuse(&mut entry, &["name", "host"]);
            entry.insert("path".into(), format!("/{NO_SERVICE}/{}", reduced.len()).into());
            reduced.insert(0, entry);
        } else {
            reachable.push(widened);
            reduced.push(entry);
        }
    }
    if !has_changed {
        return Ok(None);
    }
    let mut routes = Table::from_iter([("route".into(), reduced.into())]).to_string();
    // It is stored in one transaction with two copies of the file.
    if 2 * text.len() + routes.len() > 2 * MAX_FILE_BYTES {
        routes = format!("[[route]]\nname = 'all'\nservice = '{NO_SERVICE}'\n");
    }
    Ok(Some(format!("{NOTICE}{routes}")))
}

/// If a valid file has `forward_auth.login`, returns it without. Such a route then answers 401.
pub(crate) fn for_schema_1(text: &str) -> Option<String> {
    let (mut file, mut has_changed) = (text.parse::<Table>().ok()?, false);
    for route in file.get_mut("route")?.as_array_mut()? {
        if let Some(Value::Table(auth)) = route.get_mut("forward_auth") {
            has_changed |= auth.remove("login").is_some();
        }
    }
    has_changed.then(|| format!("{NOTICE}{file}"))
}

fn refuse(entry: &mut Table, kept: &[&str]) {
    entry.retain(|key, _| kept.contains(&key));
    entry.insert("service".into(), NO_SERVICE.into());
}

/// The schema of this release.
pub const SCHEMA: u32 = 2;
/// A name that cannot be registered.
const NO_SERVICE: &str = "needs\tupgrade";
const NOTICE: &str = "# Reduced for older gateways. Upgrade synod to read the whole file.\n";
const MATCH_KEYS: [&str; 7] =
    ["name", "host", "path", "path_prefix", "methods", "headers", "tcp_port"];
const OTHER_KEYS: [&str; 18] = [
    "service",
    "targets",
    "strip_prefix",
    "http2",
    "tls",
    "tls_server_name",
    "hash_by",
    "hash_load_factor",
    "timeout",
    "connect_timeout",
    "idle_timeout",
    "retries",
    "idempotent",
    "max_body",
    "stream_requests",
    "rate_limit",
    "circuit_breaker",
    "outlier_ejection",
];

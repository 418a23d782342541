//! A validated route file. A request takes the first route that matches it.
//!
//! Paths are matched as a service may read them, so that another spelling cannot bypass a route. They are
//! forwarded as the client wrote them, but without `.` and `..` segments.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use thiserror::Error;
use toml::Spanned;

use crate::guards::is_guard;
use crate::route::{Route, Scheme};
use crate::validation::validate;

/// The routes in file order, with an index by host.
#[derive(Clone, Debug, Default)]
pub struct RouteTable {
    routes: Vec<Route>,
    by_host: BTreeMap<String, Vec<usize>>,
    /// The HTTP routes with a wildcard host or none.
    any_host: Vec<usize>,
    /// The HTTP routes that refuse some or all clients.
    pub(crate) guards: Vec<usize>,
}

/// How a request has arrived.
#[derive(Clone, Copy, Debug)]
pub struct Listener {
    pub scheme: Scheme,
    pub port: u16,
}

/// A route file is invalid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("line {line}: {reason}")]
pub struct InvalidRoutes {
    pub line: usize,
    pub reason: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    route: Vec<Spanned<Route>>,
}

impl RouteTable {
    /// Parses and validates TOML.
    pub fn parse(text: &str) -> Result<RouteTable, InvalidRoutes> {
        let invalid = |offset: usize, reason: String| {
            let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
            InvalidRoutes { line, reason }
        };
        let file: File = toml::from_str(text).map_err(|error| {
            invalid(error.span().map_or(0, |span| span.start), error.message().to_owned())
        })?;
        let (mut table, mut names) = (RouteTable::default(), BTreeSet::new());
        for route in file.route {
            let (offset, mut route) = (route.span().start, route.into_inner());
            let name = route.name.clone();
            let invalid = |reason: &str| invalid(offset, format!("route {name:?}: {reason}"));
            validate(&mut route).map_err(invalid)?;
            if !names.insert(name.clone()) {
                return Err(invalid("an earlier route has the same name"));
            }
            if let Some(Route { name, .. }) = table.routes.iter().find(|one| covers(one, &route)) {
                return Err(invalid(&format!(
                    "unreachable, because the earlier route {name:?} matches all its requests"
                )));
            }
            table.push(route);
        }
        Ok(table)
    }

    fn push(&mut self, route: Route) {
        let position = self.routes.len();
        match route.host.as_ref().filter(|host| !host.starts_with('*')) {
            Some(host) => self.by_host.entry(host.clone()).or_default().push(position),
            None if route.tcp_port.is_none() => self.any_host.push(position),
            None => {}
        }
        if is_guard(&route) && route.tcp_port.is_none() {
            self.guards.push(position);
        }
        self.routes.push(route);
    }

    /// In file order.
    #[must_use]
    pub fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// The position of a request's route. `host` and `path` are normalized.
    #[must_use]
    pub fn find(
        &self,
        listener: Listener,
        host: &str,
        path: &str,
        request: &Parts,
    ) -> Option<usize> {
        self.find_as(listener, host, path, request.method.as_str(), request)
    }

    /// The same if the request had this method.
    pub(crate) fn find_as(
        &self,
        listener: Listener,
        host: &str,
        path: &str,
        method: &str,
        request: &Parts,
    ) -> Option<usize> {
        let matches = |route: &Route| {
            matches_path(route, path)
                && matches_method(route, method)
                && matches_address(route, listener, host)
                && matches_headers(route, request)
                && route.path_regex.as_ref().is_none_or(|pattern| pattern.0.is_match(path))
        };
        let first = |positions: &Vec<usize>| {
            positions.iter().copied().find(|at| matches(&self.routes[*at]))
        };
        self.by_host.get(host).and_then(first).into_iter().chain(first(&self.any_host)).min()
    }

    /// The positions below `end` of the HTTP routes that name no other host.
    pub(crate) fn candidates_before(&self, host: &str, end: usize) -> impl Iterator<Item = usize> {
        let lists = self.by_host.get(host).into_iter().chain([&self.any_host]);
        lists.flat_map(move |list| list.iter().copied().take_while(move |at| *at < end))
    }

    /// Whether a request would take an earlier or a guarded route, or have one at all, if its path were read
    /// leniently. Services differ in that, so neither route is safe.
    #[must_use]
    pub fn is_ambiguous(
        &self,
        listener: Listener,
        host: &str,
        path: &str,
        request: &Parts,
    ) -> bool {
        let find = |path: &str| self.find(listener, host, path, request);
        path.bytes().any(|byte| matches!(byte, b';' | b'\\'))
            && find(&lenient_path(request.uri.path())).is_some_and(|other| {
                find(path)
                    .is_none_or(|own| other < own || other > own && self.routes[other].is_guarded())
            })
    }

    /// The position of the route for connections to a TCP port.
    #[must_use]
    pub fn find_tcp(&self, port: u16) -> Option<usize> {
        self.routes.iter().position(|route| route.tcp_port == Some(port))
    }

    /// Whether a route names this host, which then has no implicit route.
    #[must_use]
    pub fn names_host(&self, host: &str) -> bool {
        self.by_host.contains_key(host)
    }
}

fn matches_headers(route: &Route, request: &Parts) -> bool {
    route.headers.iter().all(|(name, wanted)| has_value(request.headers.get_all(name), wanted))
}

/// Whether one of a header's values meets a condition of `headers`.
pub(crate) fn has_value<'a>(
    values: impl IntoIterator<Item = &'a HeaderValue>,
    wanted: &str,
) -> bool {
    values.into_iter().any(|value| wanted == "*" || value == wanted)
}

/// Whether the conditions on the host, the scheme and the port hold.
pub(crate) fn matches_address(route: &Route, listener: Listener, host: &str) -> bool {
    matches_host(route, host)
        && route.scheme.is_none_or(|scheme| scheme == listener.scheme)
        && route.port.is_none_or(|port| port == listener.port)
}

pub(crate) fn matches_host(route: &Route, host: &str) -> bool {
    route.host.as_ref().is_none_or(|own| match own.strip_prefix('*') {
        Some(domain) => host.ends_with(domain),
        None => own == host,
    })
}

pub(crate) fn matches_path(route: &Route, path: &str) -> bool {
    match (&route.path, route.prefix()) {
        (Some(own), _) => own == path,
        (None, "") => true,
        (None, prefix) => {
            path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        }
    }
}

pub(crate) fn matches_method(route: &Route, method: &str) -> bool {
    route.methods.is_empty() || route.methods.iter().any(|own| own == method)
}

/// Whether `earlier` matches every request that `later` matches.
pub(crate) fn covers(earlier: &Route, later: &Route) -> bool {
    let is_implied = |(name, wanted): (&String, &String)| {
        later.headers.get(name).is_some_and(|value| wanted == "*" || value == wanted)
    };
    earlier.tcp_port == later.tcp_port
        && (earlier.scheme.is_none() || earlier.scheme == later.scheme)
        && (earlier.port.is_none() || earlier.port == later.port)
        && (earlier.path_regex.is_none() || earlier.path_regex == later.path_regex)
        && matches_host(earlier, later.host.as_deref().unwrap_or_default())
        && (earlier.path.is_none() || later.path.is_some())
        && matches_path(earlier, later.path.as_deref().unwrap_or(later.prefix()))
        && (earlier.methods.is_empty() || !later.methods.is_empty())
        && later.methods.iter().all(|method| matches_method(earlier, method))
        && earlier.headers.iter().all(is_implied)
}

/// Lowercases a `Host` value, and removes its port and a final dot.
#[must_use]
pub fn normalize_host(authority: &str) -> Cow<'_, str> {
    let host = without_port(authority).trim_end_matches('.');
    match host.bytes().any(|byte| byte.is_ascii_uppercase()) {
        true => host.to_ascii_lowercase().into(),
        false => host.into(),
    }
}

pub(crate) fn without_port(authority: &str) -> &str {
    match authority.bytes().rposition(|byte| !byte.is_ascii_digit()) {
        Some(at) if authority.as_bytes()[at] == b':' => &authority[..at],
        _ => authority,
    }
}

/// Whether it is an ASCII name, an IPv4 address, or an IPv6 address in brackets.
pub(crate) fn is_host_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<core::net::Ipv6Addr>().is_ok(),
        None => !name.is_empty() && name.bytes().all(is_allowed),
    }
}

/// Resolves the plain `.` and `..` segments of a path (RFC 3986, section 5.2.4). `None` if it has none, or
/// leaves the root.
#[must_use]
pub fn resolve_dots(path: &str) -> Option<String> {
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    let may_have_dots = path.as_bytes().windows(2).any(|pair| pair == b"/.");
    (may_have_dots && path.split('/').any(is_dots)).then_some(())?;
    let mut kept = Vec::new();
    for segment in path.strip_prefix('/')?.split('/') {
        match segment {
            "." => {}
            ".." => _ = kept.pop()?,
            _ => kept.push(segment),
        }
    }
    kept.extend(path.rsplit('/').next().is_some_and(is_dots).then_some(""));
    Some(format!("/{}", kept.join("/")))
}

/// Decodes a path and merges repeated slashes. `None` if it has a `.` or `..` segment.
#[must_use]
pub fn normalize_path(path: &str) -> Option<Cow<'_, str>> {
    let is_special = |pair: &[u8]| matches!(pair, [b'%' | b'\\', _] | [b'/', b'/' | b'.']);
    if !path.as_bytes().windows(2).any(is_special) {
        return Some(path.into());
    }
    let path = merge_slashes(percent_decode_str(path).decode_utf8_lossy().into_owned());
    // Some servers read a backslash as a slash, and ignore what follows a semicolon.
    let is_dots = |segment: &str| matches!(segment.split(';').next(), Some("." | ".."));
    (!path.split(['/', '\\']).any(is_dots)).then_some(path.into())
}

/// Normalizes a path as the most lenient servers do: without `;parameters`, and with backslashes as slashes.
pub(crate) fn lenient_path(path: &str) -> String {
    let without_parameters = |path: &str| {
        let names = path.split(['/', '\\']).flat_map(|segment| segment.split(';').next());
        names.collect::<Vec<_>>().join("/")
    };
    // Some remove the parameters before decoding, and some after.
    let encoded = without_parameters(path);
    merge_slashes(without_parameters(&percent_decode_str(&encoded).decode_utf8_lossy()))
}

fn merge_slashes(mut path: String) -> String {
    let mut previous = '\0';
    path.retain(|next| std::mem::replace(&mut previous, next) != '/' || next != '/');
    path
}

/// Removes a route's prefix from a path that matched it, however the client spelled the prefix.
#[must_use]
pub fn strip_prefix(route: &Route, mut path: &str) -> String {
    let slash_length = |text: &[u8]| match text {
        [b'/', ..] => Some(1),
        [b'%', b'2', b'f' | b'F', ..] => Some(3),
        _ => None,
    };
    for _ in route.prefix().matches('/') {
        while let Some(length) = slash_length(path.as_bytes()) {
            path = &path[length..];
        }
        let end = (0..path.len()).find(|at| slash_length(&path.as_bytes()[*at..]).is_some());
        path = &path[end.unwrap_or(path.len())..];
    }
    format!("/{}", &path[slash_length(path.as_bytes()).unwrap_or(0)..])
}

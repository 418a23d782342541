//! The second ways to a service that lack the guard of a route: other spellings of a request, the route of
//! the tag `gateway`, and routes for other hosts.

use std::collections::BTreeSet;

use hyper::Method;
use hyper::http::request::Parts;

use crate::actions::ForwardAuth;
use crate::headers::{is_method_override, values_of_all_spellings};
use crate::route::Route;
use crate::table::{
    Listener, RouteTable, has_value, lenient_path, matches_address, matches_host, matches_method,
    matches_path, normalize_path,
};

impl RouteTable {
    /// Whether a service may take the request for one that belongs to a guard. `own` is the position of the
    /// request's route, and `host` and `path` are normalized.
    #[must_use]
    pub fn evades_guard(
        &self,
        own: Option<usize>,
        listener: Listener,
        host: &str,
        path: &str,
        request: &Parts,
    ) -> bool {
        let routes = self.routes();
        if self.guards.is_empty() || own.is_some_and(|own| routes[own].targets.is_empty()) {
            return false;
        }
        let is_other_guard = |at: usize| {
            is_guard(&routes[at]) && own.is_none_or(|own| !admit_alike(&routes[own], &routes[at]))
        };
        let other_guards = |end: usize| {
            self.candidates_before(host, end).filter(move |at| {
                is_other_guard(*at)
                    && matches_address(&routes[*at], listener, host)
                    && resembles_headers(&routes[*at], request)
            })
        };
        let resembles_before = |end: usize, path: &str, method: &str| {
            other_guards(end).any(|at| resembles(&routes[at], path, method))
        };
        let (mut paths, methods) = (other_paths(path, request.uri.path()), other_methods(request));
        // Each method costs further searches, and no ordinary client names several.
        if methods.len() > MAX_OTHER_METHODS {
            return true;
        }
        match forwarded_paths(path) {
            Some(forwarded) => paths.extend(forwarded),
            None => return other_guards(routes.len()).next().is_some(),
        }
        let end = own.unwrap_or(routes.len());
        if paths.is_empty() && methods.is_empty() {
            return resembles_before(end, path, request.method.as_str());
        }
        paths.iter().map(String::as_str).chain([path]).any(|path| {
            methods.iter().map(String::as_str).chain([request.method.as_str()]).any(|method| {
                let found = self.find_as(listener, host, path, method, request);
                found.is_some_and(is_other_guard)
                    || resembles_before(end.max(found.unwrap_or(routes.len())), path, method)
            })
        })
    }

    /// The services, in lowercase, whose implicit routes would lack one of their guards.
    #[must_use]
    pub fn guarded_services(&self) -> BTreeSet<String> {
        let mut services = BTreeSet::new();
        for guard in self.routes().iter().filter(|route| is_guard(route)) {
            // Any other guard also takes the requests for the service's name.
            if guard.host.is_some() || guard.port.is_some() || guard.tcp_port.is_some() {
                services.extend(self.services_behind(guard).map(str::to_ascii_lowercase));
            }
        }
        services
    }

    /// A warning for each route that leads to a guarded path under a host that has no guard. Its author may
    /// intend that.
    #[must_use]
    pub fn unguarded_hosts(&self) -> Vec<String> {
        let guards = || self.guards.iter().map(|at| &self.routes()[*at]);
        let warning = |open: &Route| {
            let host = open.host.as_deref().unwrap_or_default();
            if is_guard(open) || guards().any(|guard| matches_host(guard, host)) {
                return None;
            }
            let guard = guards().find(|guard| {
                guard.targets.iter().any(|target| open.targets.contains(target))
                    && matches_path(open, guard.path.as_deref().unwrap_or(guard.prefix()))
            })?;
            Some(format!(
                "route {:?} leads to the same service as route {:?}, but admits every client",
                open.name, guard.name
            ))
        };
        self.routes().iter().filter_map(warning).collect()
    }

    /// A fixed refusal has no service of its own, and guards those of its host.
    fn services_behind<'a>(&'a self, guard: &'a Route) -> impl Iterator<Item = &'a str> {
        let covers = |a: &Route, b: &Route| matches_host(a, b.host.as_deref().unwrap_or_default());
        let routes = if refuses(guard) { self.routes() } else { std::slice::from_ref(guard) };
        let routes = routes.iter().filter(move |own| covers(guard, own) || covers(own, guard));
        routes.flat_map(|route| &route.targets).map(|target| target.service.as_str())
    }
}

/// Whether it refuses some or all clients.
pub(crate) fn is_guard(route: &Route) -> bool {
    route.restricts_clients() || refuses(route)
}

fn refuses(route: &Route) -> bool {
    route.respond.as_ref().is_some_and(|response| (400..500).contains(&response.status))
}

fn admit_alike(one: &Route, other: &Route) -> bool {
    refuses(one) == refuses(other)
        && one.allow_clients == other.allow_clients
        && one.deny_clients == other.deny_clients
        && one.basic_auth == other.basic_auth
        && one.forward_auth.as_ref().map(ForwardAuth::authority)
            == other.forward_auth.as_ref().map(ForwardAuth::authority)
}

/// Matches as Express does: without regard to case or a final slash, and with HEAD as GET.
fn resembles(route: &Route, path: &str, method: &str) -> bool {
    let (bare, prefix) = (path.trim_end_matches('/'), route.prefix());
    let has_path = match &route.path {
        Some(own) => own.trim_end_matches('/').eq_ignore_ascii_case(bare),
        None => path.split_at_checked(prefix.len()).is_some_and(|(start, rest)| {
            start.eq_ignore_ascii_case(prefix) && (rest.is_empty() || rest.starts_with('/'))
        }),
    };
    has_path
        && (matches_method(route, method) || (method == "HEAD" && matches_method(route, "GET")))
        && route.path_regex.as_ref().is_none_or(|pattern| {
            let lower = path.to_ascii_lowercase();
            let spellings = [path, bare, lower.as_str(), lower.trim_end_matches('/')];
            spellings.into_iter().any(|own| pattern.0.is_match(own))
        })
}

/// Whether the request meets the route's conditions on headers, with their names in any spelling.
fn resembles_headers(route: &Route, request: &Parts) -> bool {
    let mut conditions = route.headers.iter();
    conditions
        .all(|(name, wanted)| has_value(values_of_all_spellings(&request.headers, name), wanted))
}

/// What a service reads behind proxies that forward the decoded path: after each, it ends at `?` or `#` and
/// is decoded again. `None` if it could be any path.
fn forwarded_paths(path: &str) -> Option<Vec<String>> {
    let mut paths = Vec::<String>::new();
    if !path.contains(['?', '#', '%']) {
        return Some(paths);
    }
    for _ in 0..MAX_DECODINGS {
        let last = paths.last().map_or(path, String::as_str);
        let sent = last.split(['?', '#']).next().unwrap_or_default();
        let read = normalize_path(sent)?.into_owned();
        if read == last {
            return Some(paths);
        }
        let others = other_paths(&read, sent);
        paths.extend(others);
        paths.push(read);
    }
    None
}

/// C ends a path at NUL, Python's `$` matches before a final newline, and some routers trim each segment.
fn other_paths(path: &str, encoded: &str) -> Vec<String> {
    let is_blank = |own: char| own.is_whitespace() || own.is_control() || own == '\u{feff}';
    if !path.contains(|own: char| is_blank(own) || matches!(own, ';' | '\\')) {
        return Vec::new();
    }
    let trimmed = |path: &str| {
        let segments = path.split('\0').next().unwrap_or_default().split('/');
        Vec::from_iter(segments.map(|segment| segment.trim_matches(is_blank))).join("/")
    };
    vec![trimmed(path), trimmed(&lenient_path(encoded))]
}

/// Some servers convert the method to uppercase, and some take it from a header.
fn other_methods(request: &Parts) -> BTreeSet<String> {
    let (own, mut methods) = (request.method.as_str(), BTreeSet::new());
    if own.bytes().any(|byte| byte.is_ascii_lowercase()) {
        methods.insert(own.to_ascii_uppercase());
    }
    for (name, value) in &request.headers {
        if is_method_override(name) {
            let first = value.as_bytes().split(|byte| *byte == b',').next().unwrap_or_default();
            let method = Method::from_bytes(first.trim_ascii()).ok();
            methods.extend(method.map(|method| method.as_str().to_ascii_uppercase()));
        }
    }
    methods
}

const MAX_DECODINGS: usize = 4;
const MAX_OTHER_METHODS: usize = 2;

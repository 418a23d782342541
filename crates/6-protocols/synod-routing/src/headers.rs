//! The headers that a proxy removes and adds (RFC 9110, section 7.6), and what it reads from them.

use core::net::{IpAddr, SocketAddr};

use hyper::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, EXPECT, Entry, FORWARDED, HOST, HeaderName,
    HeaderValue, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, TE, TRANSFER_ENCODING, UPGRADE, VIA,
};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Version};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::network::Network;
use crate::route::{RequestKey, Route, Scheme};
use crate::table::{is_host_name, lenient_path, without_port};

/// The other end of a client connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its IP address.
    pub address: HeaderValue,
    ip: IpAddr,
    is_trusted: bool,
    is_tls: bool,
}

impl Peer {
    /// A peer in one of the `trusted` networks may say whose requests it forwards.
    #[must_use]
    pub fn new(address: IpAddr, is_tls: bool, trusted: &[Network]) -> Peer {
        Peer {
            address: to_value(address),
            ip: address,
            is_trusted: is_in(trusted, address),
            is_tls,
        }
    }

    /// Whether it is one of the trusted proxies.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.is_trusted
    }

    /// The nearest address on the request's way that is not a trusted proxy.
    #[must_use]
    pub fn client_address(&self, headers: &HeaderMap, trusted: &[Network]) -> HeaderValue {
        match self.client_ip(headers, trusted) {
            ip if ip == self.ip => self.address.clone(),
            ip => to_value(ip),
        }
    }

    /// As [`Self::client_address`].
    #[must_use]
    pub fn client_ip(&self, headers: &HeaderMap, trusted: &[Network]) -> IpAddr {
        let mut client = self.ip;
        if self.is_trusted {
            let hops = tokens(headers, X_FORWARDED_FOR).rev();
            for hop in hops.map_while(parse_hop) {
                client = hop;
                if !is_in(trusted, hop) {
                    break;
                }
            }
        }
        client
    }

    /// What the client uses, which a trusted proxy may state.
    #[must_use]
    pub fn scheme(&self, headers: &HeaderMap) -> Scheme {
        let stated = self.is_trusted.then(|| tokens(headers, X_FORWARDED_PROTO).next()).flatten();
        let is_secure = |name: &[u8]| name.eq_ignore_ascii_case(b"https") || name == b"wss";
        if stated.map_or(self.is_tls, is_secure) { Scheme::Https } else { Scheme::Http }
    }

    /// Writes, as HTTP/1, what [`Self::add_forwarding_headers`] adds to a request that [`is_plain`].
    pub fn write_forwarding_headers(
        &self,
        output: &mut Vec<u8>,
        version: Version,
        host: &HeaderValue,
    ) {
        output.extend_from_slice(b"x-forwarded-for: ");
        output.extend_from_slice(self.address.as_bytes());
        output.extend_from_slice(b"\r\nx-forwarded-proto: http");
        output.extend(self.is_tls.then_some(b's'));
        output.extend_from_slice(b"\r\nx-forwarded-host: ");
        output.extend_from_slice(host.as_bytes());
        match version {
            Version::HTTP_2 => output.extend_from_slice(b"\r\nvia: 2 synod\r\n"),
            _ => output.extend_from_slice(b"\r\nvia: 1.1 synod\r\n"),
        }
    }

    /// Tells the service where a request came from. What an untrusted peer says about that is removed.
    pub fn add_forwarding_headers(
        &self,
        headers: &mut HeaderMap,
        version: Version,
        host: &HeaderValue,
    ) {
        let scheme = if self.is_tls { HTTPS } else { HTTP };
        if self.is_trusted {
            headers.append(X_FORWARDED_FOR, self.address.clone());
            join(headers, X_FORWARDED_FOR, b", ");
            headers.entry(X_FORWARDED_PROTO).or_insert(scheme);
            headers.entry(X_FORWARDED_HOST).or_insert_with(|| host.clone());
        } else {
            remove_if(headers, is_forwarding_header);
            headers.insert(X_FORWARDED_FOR, self.address.clone());
            headers.insert(X_FORWARDED_PROTO, scheme);
            headers.insert(X_FORWARDED_HOST, host.clone());
        }
        headers.append(VIA, if version == Version::HTTP_2 { VIA_HTTP2 } else { VIA_HTTP1 });
    }
}

/// Whether a request has none of the headers that a proxy changes, except for `Connection: keep-alive`. One
/// pass over the names costs less than looking for each.
#[must_use]
pub fn is_plain(headers: &HeaderMap) -> bool {
    headers.iter().all(|(name, value)| match *name {
        HOST => true,
        CONNECTION => value == "keep-alive",
        EXPECT | VIA => false,
        _ => !is_hop_by_hop(name) && !is_forwarding_header(name) && name != X_REQUEST_ID,
    })
}

/// Tells the service which prefix was removed from the path, after that of a trusted proxy.
pub fn add_forwarded_prefix(headers: &mut HeaderMap, route: &Route) {
    if route.strip_prefix && !route.prefix().is_empty() {
        let outer = headers.get(X_FORWARDED_PREFIX).and_then(|value| value.to_str().ok());
        let own = encoded_prefix(route);
        let prefix = format!("{}{own}", outer.unwrap_or_default().trim_end_matches('/'));
        headers.insert(X_FORWARDED_PREFIX, prefix.try_into().expect("it is visible ASCII"));
    }
}

pub(crate) fn encoded_prefix(route: &Route) -> impl std::fmt::Display {
    utf8_percent_encode(route.prefix(), ESCAPED_IN_PREFIX)
}

/// Some load balancers add the client's port, or brackets.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = str::from_utf8(hop).ok()?;
    let with_port = hop.parse().map(|address: SocketAddr| address.ip());
    with_port.or_else(|_| hop.trim_matches(['[', ']']).parse()).ok()
}

/// The host that a request is for, with its port. `None` if it is missing, ambiguous or malformed.
#[must_use]
pub fn host(request: &Parts) -> Option<HeaderValue> {
    let mut values = request.headers.get_all(HOST).iter();
    let host = match (request.uri.authority(), values.next(), values.next()) {
        (None, Some(host), None) => host.clone(),
        (Some(authority), host, None) => {
            let name = authority.as_str().as_bytes();
            let port: &[u8] =
                if request.uri.scheme_str() == Some("https") { b":443" } else { b":80" };
            let short = |name: &[u8]| name.strip_suffix(port).unwrap_or(name).to_ascii_lowercase();
            let agrees = host.is_none_or(|host| short(host.as_bytes()) == short(name));
            HeaderValue::from_bytes(name).ok().filter(|_| agrees)?
        }
        _ => return None,
    };
    let name = without_port(host.to_str().ok()?);
    is_host_name(name).then_some(host)
}

/// Removes the headers that apply to one connection only.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if !headers.keys().any(is_hop_by_hop) {
        return;
    }
    if let Entry::Occupied(entry) = headers.entry(CONNECTION) {
        let lists = entry.iter().filter(|list| *list != "keep-alive");
        let named = lists.flat_map(split_list).filter_map(|name| HeaderName::from_bytes(name).ok());
        let named: Vec<_> = named.filter(|name| name != CONTENT_LENGTH).collect();
        entry.remove();
        named.iter().for_each(|name| drop(headers.remove(name)));
    }
    remove_if(headers, is_hop_by_hop);
}

pub(crate) fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(*name, CONNECTION | TE | TRANSFER_ENCODING | UPGRADE)
        || matches!(*name, PROXY_AUTHENTICATE | PROXY_AUTHORIZATION)
        || matches!(name.as_str(), "keep-alive" | "proxy-connection")
        || is_caller(name)
}

/// `Synod-Caller`, which only the last mesh proxy sets, in any spelling.
fn is_caller(name: &HeaderName) -> bool {
    is_same_name(name.as_str(), "synod-caller")
}

/// Whether a service may take two lowercase names for the same header. CGI and WSGI servers read `_` as `-`,
/// PHP also reads `.` that way, and some servers do so with all punctuation.
pub(crate) fn is_same_name(one: &str, other: &str) -> bool {
    let fold = |byte: u8| if byte.is_ascii_alphanumeric() { byte } else { b'-' };
    one.len() == other.len() && one.bytes().map(fold).eq(other.bytes().map(fold))
}

/// The values of a header in all its spellings. `name` is in lowercase.
pub(crate) fn values_of_all_spellings<'a>(
    headers: &'a HeaderMap,
    name: &'a str,
) -> impl Iterator<Item = &'a HeaderValue> {
    let found = headers.iter().filter(move |(sent, _)| is_same_name(sent.as_str(), name));
    found.map(|(_, value)| value)
}

/// Whether some services take the request's method from this header.
pub(crate) fn is_method_override(name: &HeaderName) -> bool {
    METHOD_HEADERS.iter().any(|known| is_same_name(name.as_str(), known))
}

/// Removes a header, and those that a CGI or PHP application would take for it.
pub fn remove_all_spellings(headers: &mut HeaderMap, name: &HeaderName) {
    remove_if(headers, |other| is_same_name(other.as_str(), name.as_str()));
}

/// Removes the fields that the gateway controls, and those that override the method, from a request's
/// trailers. Some servers merge trailers into the headers.
pub fn sanitize_trailers(trailers: &mut HeaderMap) {
    remove_hop_by_hop(trailers);
    remove_if(trailers, |name| {
        matches!(*name, HOST | CONTENT_LENGTH)
            || name == X_REQUEST_ID
            || is_forwarding_header(name)
            || is_method_override(name)
    });
}

/// Whether it is `Forwarded`, `X-Real-IP` or one of `X-Forwarded-*`, in any spelling.
fn is_forwarding_header(name: &HeaderName) -> bool {
    let (text, prefix) = (name.as_str(), "x-forwarded-");
    name == FORWARDED
        || is_same_name(text, "x-real-ip")
        || text.get(..prefix.len()).is_some_and(|start| is_same_name(start, prefix))
}

/// Whether a request has passed through so many gateways that it must be in a loop.
#[must_use]
pub fn is_looping(headers: &HeaderMap) -> bool {
    tokens(headers, VIA).filter(|hop| hop.ends_with(b" synod")).count() >= MAX_HOPS
}

/// Whether `Upgrade` offers a protocol in which further HTTP requests would pass a proxy unchecked.
#[must_use]
pub fn upgrades_to_http(headers: &HeaderMap) -> bool {
    headers.get_all(UPGRADE).iter().any(|value| {
        let offer = value.as_bytes().to_ascii_lowercase();
        let mut words = offer.split(|byte| !byte.is_ascii_alphanumeric());
        words.any(|word| matches!(word, b"h2" | b"h2c" | b"http" | b"tls"))
    })
}

/// False for gRPC-Web, which is ordinary HTTP to a proxy.
#[must_use]
pub fn is_grpc(request: &Parts) -> bool {
    let suffix = || request.headers.get(CONTENT_TYPE)?.as_bytes().strip_prefix(b"application/grpc");
    request.version == Version::HTTP_2 && matches!(suffix(), Some([] | [b'+' | b';', ..]))
}

/// Whether a request may be executed twice.
#[must_use]
pub fn is_idempotent(route: &Route, request: &Parts) -> bool {
    let by_request =
        || request.method.is_idempotent() || request.headers.contains_key("idempotency-key");
    route.idempotent.unwrap_or_else(by_request)
}

/// The value of `key` in a request from `client`.
#[must_use]
pub fn key_of(key: &RequestKey, request: &Parts, client: &HeaderValue) -> Option<Vec<u8>> {
    let value = match key {
        RequestKey::Client => Some(client.as_bytes()),
        // Another spelling must not get a rate limit of its own.
        RequestKey::Path => return Some(lenient_path(request.uri.path()).into()),
        RequestKey::Header(name) => {
            let respelled = || values_of_all_spellings(&request.headers, name.as_str()).next();
            request.headers.get(name).or_else(respelled).map(HeaderValue::as_bytes)
        }
        RequestKey::Cookie(name) => {
            let lines = request.headers.get_all(COOKIE).into_iter();
            let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
            pairs.find_map(|pair| {
                pair.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"=")
            })
        }
    };
    value.map(<[u8]>::to_vec)
}

/// Whether a comma-separated header lists `token`, in any case.
#[must_use]
pub fn has_token(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    tokens(headers, name).any(|one| one.eq_ignore_ascii_case(token.as_bytes()))
}

/// Combines the lines of a header into one.
pub fn join(headers: &mut HeaderMap, name: HeaderName, separator: &[u8]) {
    if headers.get_all(&name).iter().nth(1).is_some() {
        let lines: Vec<_> = headers.get_all(&name).iter().map(HeaderValue::as_bytes).collect();
        let joined = HeaderValue::from_bytes(&lines.join(separator));
        headers.insert(name, joined.expect("its parts are valid"));
    }
}

/// Removes the headers whose names meet a condition.
pub fn remove_if(headers: &mut HeaderMap, is_removed: impl Fn(&HeaderName) -> bool) {
    let names: Vec<_> = headers.keys().filter(|name| is_removed(name)).cloned().collect();
    names.iter().for_each(|name| drop(headers.remove(name)));
}

pub(crate) fn tokens(
    headers: &HeaderMap,
    name: HeaderName,
) -> impl DoubleEndedIterator<Item = &[u8]> {
    headers.get_all(name).into_iter().flat_map(split_list)
}

fn split_list(list: &HeaderValue) -> impl DoubleEndedIterator<Item = &[u8]> {
    list.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
}

fn is_in(networks: &[Network], address: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(address))
}

fn to_value(address: IpAddr) -> HeaderValue {
    address.to_canonical().to_string().try_into().expect("an address is ASCII")
}

/// Identifies a request in the logs of all that handle it.
pub const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const MAX_HOPS: usize = 8;
const METHOD_HEADERS: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const ESCAPED_IN_PREFIX: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',');
pub(crate) const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const HTTP: HeaderValue = HeaderValue::from_static("http");
const HTTPS: HeaderValue = HeaderValue::from_static("https");
const VIA_HTTP1: HeaderValue = HeaderValue::from_static("1.1 synod");
const VIA_HTTP2: HeaderValue = HeaderValue::from_static("2 synod");

//! The schema of a route, with its defaults. `validation.rs` has the rules that types cannot express.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use hyper::header::HeaderName;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use synod_base::units;
use synod_registry::Instance;

use crate::actions::{
    BasicAuth, Cors, ErrorPage, FixedResponse, ForwardAuth, HeaderEdits, Pattern, Redirect,
    StaticFiles, Template,
};
use crate::network::Network;

/// One `[[route]]` of a route file. `docs/reference/gateway-routes.md` describes the fields.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Route {
    pub name: String,
    /// Lowercase once validated. `*.` at the start matches all subdomains.
    pub host: Option<String>,
    pub path: Option<String>,
    pub path_prefix: Option<String>,
    pub path_regex: Option<Pattern>,
    pub scheme: Option<Scheme>,
    /// Of the listener.
    pub port: Option<u16>,
    pub methods: Vec<String>,
    /// The value `*` matches any value.
    pub headers: BTreeMap<String, String>,
    pub tcp_port: Option<u16>,
    /// Short for one target. Validation moves it to `targets`.
    pub(crate) service: Option<String>,
    /// Short for one target, like `service`.
    pub(crate) addresses: Vec<String>,
    pub targets: Vec<Target>,
    pub strip_prefix: bool,
    pub http2: bool,
    pub tls: bool,
    pub tls_server_name: Option<String>,
    pub hash_by: Option<RequestKey>,
    pub hash_load_factor: Option<f64>,
    #[serde(deserialize_with = "some_duration")]
    pub timeout: Option<Duration>,
    #[serde(deserialize_with = "duration")]
    pub connect_timeout: Duration,
    #[serde(deserialize_with = "duration")]
    pub idle_timeout: Duration,
    pub retries: u8,
    /// `None` leaves it to the request's method and `Idempotency-Key`.
    pub idempotent: Option<bool>,
    #[serde(rename = "max_body", deserialize_with = "size")]
    pub max_body_bytes: u64,
    pub stream_requests: bool,
    pub buffer_requests: bool,
    pub rate_limit: Option<RateLimit>,
    pub circuit_breaker: BreakerOptions,
    pub outlier_ejection: OutlierOptions,
    /// An empty list admits nobody.
    pub allow_clients: Option<Vec<Network>>,
    pub deny_clients: Vec<Network>,
    pub redirect_to_https: bool,
    pub cors: Option<Cors>,
    pub basic_auth: Option<BasicAuth>,
    pub forward_auth: Option<ForwardAuth>,
    pub rewrite: Option<Template>,
    pub request_headers: HeaderEdits,
    pub redirect: Option<Redirect>,
    pub respond: Option<FixedResponse>,
    pub files: Option<StaticFiles>,
    pub error_pages: Vec<ErrorPage>,
    pub prefix_redirects: bool,
    pub response_headers: HeaderEdits,
    pub compress: bool,
}

/// Whether a client uses TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scheme {
    Http,
    Https,
}

impl Scheme {
    /// As in a URL.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
        }
    }
}

/// The instances of a service that get a share of a route's requests.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Target {
    pub service: String,
    /// If there are any, the registry is not used, and `service` is only a label.
    pub addresses: Vec<String>,
    pub tag: Option<String>,
    pub without_tag: Option<String>,
    pub weight: u16,
}

/// The part of a request by which it is hashed or counted.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "String")]
pub enum RequestKey {
    Client,
    Path,
    Header(HeaderName),
    Cookie(String),
}

/// A limit on the requests that all gateways admit together.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RateLimit {
    pub requests: u32,
    #[serde(deserialize_with = "duration")]
    pub per: Duration,
    pub burst: Option<u32>,
    pub by: Option<RequestKey>,
    /// A gateway that is cut off keeps its last share, although the others take that share over.
    pub fail_open: bool,
}

/// When a target's requests are rejected without being sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BreakerOptions {
    /// Requests that wait for a response, per gateway.
    pub max_pending: u32,
    /// Consecutive failures that open the breaker; 0 for never.
    pub failures: u32,
    #[serde(deserialize_with = "duration")]
    pub duration: Duration,
}

/// When a failing instance is avoided.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OutlierOptions {
    /// Consecutive failures that eject an instance; 0 for never.
    pub failures: u32,
    #[serde(deserialize_with = "duration")]
    pub duration: Duration,
    /// One instance can always be ejected.
    pub max_percent: u8,
}

impl Route {
    /// The route of a service whose instances have [`OPT_IN_TAG`].
    #[must_use]
    pub fn implicit(service: &str) -> Route {
        let target = Target { tag: Some(OPT_IN_TAG.into()), ..Target::all_of(service) };
        Route { name: format!("service:{service}"), targets: vec![target], ..Route::default() }
    }

    /// How long to wait for response headers. A gRPC stream may send none before its first message.
    #[must_use]
    pub fn response_timeout(&self, is_grpc: bool) -> Duration {
        self.timeout.unwrap_or(if is_grpc { self.idle_timeout } else { DEFAULT_TIMEOUT })
    }

    /// Whether it does more with an HTTP request than to check its address and forward it.
    #[must_use]
    pub fn has_actions(&self) -> bool {
        self.targets.is_empty()
            || self.redirect_to_https
            || self.cors.is_some()
            || self.basic_auth.is_some()
            || self.forward_auth.is_some()
            || self.rewrite.is_some()
            || self.request_headers != HeaderEdits::default()
            || !self.error_pages.is_empty()
            || self.prefix_redirects
            || self.response_headers != HeaderEdits::default()
            || self.compress
    }

    /// Whether it keeps some or all requests from a service.
    pub(crate) fn is_guarded(&self) -> bool {
        self.targets.is_empty() || self.restricts_clients()
    }

    /// Whether it has authentication or an address list.
    #[must_use]
    pub fn restricts_clients(&self) -> bool {
        self.basic_auth.is_some()
            || self.forward_auth.is_some()
            || self.allow_clients.is_some()
            || !self.deny_clients.is_empty()
    }

    /// Applies the address lists.
    #[must_use]
    pub fn admits(&self, client: IpAddr) -> bool {
        let is_in = |list: &[Network]| list.iter().any(|network| network.contains(client));
        !is_in(&self.deny_clients) && self.allow_clients.as_deref().is_none_or(is_in)
    }

    /// The request headers whose values must not come from a client.
    pub fn controlled_headers(&self) -> impl Iterator<Item = &HeaderName> {
        let copied = self.forward_auth.iter().flat_map(|auth| &auth.copy_headers);
        self.request_headers.replaced().chain(copied.map(|name| &name.0))
    }

    /// The names of the secrets that it needs.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let users = self.basic_auth.iter().map(|auth| auth.users.as_str());
        users.chain(self.request_headers.templates().flat_map(Template::secrets))
    }

    /// The names of the registered services, and the paths of the files and directories, that it uses.
    pub fn services_and_files(&self) -> impl Iterator<Item = &str> {
        let of_auth = self.forward_auth.iter().flat_map(|auth| &auth.route.targets);
        let targets = self.targets.iter().chain(of_auth);
        let registered = targets.filter(|target| target.addresses.is_empty());
        let pages = self.error_pages.iter().filter_map(|page| page.file.as_ref());
        let paths = self.files.iter().map(|files| &files.root).chain(pages);
        registered.map(|target| target.service.as_str()).chain(paths.map(|path| path.0.as_str()))
    }

    /// What it matches, for people.
    #[must_use]
    pub fn describe_match(&self) -> String {
        if let Some(port) = self.tcp_port {
            return format!("TCP port {port}");
        }
        let path = match &self.path {
            Some(path) => path.clone(),
            None => format!("{}/*", self.prefix()),
        };
        let mut words = self.methods.clone();
        words.push(format!("{}{path}", self.host.as_deref().unwrap_or("*")));
        words.extend(self.headers.iter().map(|(name, value)| format!("{name}={value}")));
        words.extend(self.path_regex.iter().map(|pattern| format!("~{}", pattern.0)));
        words.extend(self.scheme.map(|scheme| format!("over {}", scheme.as_str())));
        words.extend(self.port.map(|port| format!("on port {port}")));
        words.join(" ")
    }

    /// Its targets and their shares, for people.
    #[must_use]
    pub fn describe_targets(&self) -> String {
        match (&self.redirect, &self.respond, &self.files) {
            (Some(redirect), ..) => return format!("redirect {}", redirect.status),
            (_, Some(response), _) => return format!("status {}", response.status),
            (.., Some(files)) => return format!("synod://{}", files.root.0),
            _ => {}
        }
        let total: f64 = self.targets.iter().map(|target| f64::from(target.weight)).sum();
        let describe = |target: &Target| match self.targets.len() {
            1 => target.to_string(),
            _ => format!("{target} {}%", (f64::from(target.weight) * 1e4 / total).round() / 100.0),
        };
        self.targets.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// The path prefix without a final slash; empty if there is none.
    pub(crate) fn prefix(&self) -> &str {
        self.path_prefix.as_deref().unwrap_or_default().trim_end_matches('/')
    }
}

impl Target {
    pub(crate) fn all_of(service: &str) -> Target {
        Target { service: service.to_owned(), ..Target::default() }
    }

    /// An instance for each of its valid `addresses`.
    pub(crate) fn fixed_instances(&self) -> impl Iterator<Item = Instance> {
        self.addresses.iter().filter_map(|address| {
            let instance = Instance::new("fixed", address).ok().filter(|one| one.port != 0)?;
            Some(Instance { service: self.service.clone(), id: address.clone(), ..instance })
        })
    }

    /// Whether an instance of the service belongs to this target.
    #[must_use]
    pub fn selects(&self, instance: &Instance) -> bool {
        instance.port != 0
            && self.tag.as_ref().is_none_or(|tag| instance.has_tag(tag))
            && self.without_tag.as_ref().is_none_or(|tag| !instance.has_tag(tag))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.service)?;
        self.tag.iter().try_for_each(|tag| write!(f, "[{tag}]"))?;
        self.without_tag.iter().try_for_each(|tag| write!(f, "[not {tag}]"))
    }
}

impl TryFrom<String> for RequestKey {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let key = match text.split_once(':').map(|(kind, name)| (kind, name.trim())) {
            None if text == "client" => Some(RequestKey::Client),
            None if text == "path" => Some(RequestKey::Path),
            Some(("header", name)) => name.parse().ok().map(RequestKey::Header),
            Some(("cookie", name)) if !name.is_empty() => Some(RequestKey::Cookie(name.into())),
            _ => None,
        };
        key.ok_or_else(|| {
            format!("{text:?} is not `client`, `path`, `header:NAME` or `cookie:NAME`")
        })
    }
}

impl Default for Route {
    fn default() -> Self {
        Route {
            name: String::new(),
            host: None,
            path: None,
            path_prefix: None,
            path_regex: None,
            scheme: None,
            port: None,
            methods: Vec::new(),
            headers: BTreeMap::new(),
            tcp_port: None,
            service: None,
            addresses: Vec::new(),
            targets: Vec::new(),
            strip_prefix: false,
            http2: false,
            tls: false,
            tls_server_name: None,
            hash_by: None,
            hash_load_factor: None,
            timeout: None,
            connect_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(300),
            retries: 2,
            idempotent: None,
            max_body_bytes: u64::MAX,
            stream_requests: false,
            buffer_requests: false,
            rate_limit: None,
            circuit_breaker: BreakerOptions::default(),
            outlier_ejection: OutlierOptions::default(),
            allow_clients: None,
            deny_clients: Vec::new(),
            redirect_to_https: false,
            cors: None,
            basic_auth: None,
            forward_auth: None,
            rewrite: None,
            request_headers: HeaderEdits::default(),
            redirect: None,
            respond: None,
            files: None,
            error_pages: Vec::new(),
            prefix_redirects: false,
            response_headers: HeaderEdits::default(),
            compress: false,
        }
    }
}

impl Default for Target {
    fn default() -> Self {
        Target {
            service: String::new(),
            addresses: Vec::new(),
            tag: None,
            without_tag: None,
            weight: 1,
        }
    }
}

impl Default for RateLimit {
    fn default() -> Self {
        RateLimit {
            requests: 0,
            per: Duration::from_secs(1),
            burst: None,
            by: None,
            fail_open: false,
        }
    }
}

impl Default for BreakerOptions {
    fn default() -> Self {
        BreakerOptions { max_pending: 16_384, failures: 50, duration: Duration::from_secs(2) }
    }
}

impl Default for OutlierOptions {
    fn default() -> Self {
        OutlierOptions { failures: 5, duration: Duration::from_secs(30), max_percent: 10 }
    }
}

fn duration<'a, D: Deserializer<'a>>(input: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(input);
    let text =
        text.map_err(|_| D::Error::custom("expected a duration in quotes, such as \"30s\""))?;
    match units::duration(&text).map_err(D::Error::custom)? {
        duration if (Duration::from_millis(1)..=MAX_DURATION).contains(&duration) => Ok(duration),
        _ => Err(D::Error::custom("a duration must be between 1 ms and 365 days")),
    }
}

pub(crate) fn some_duration<'a, D: Deserializer<'a>>(
    input: D,
) -> Result<Option<Duration>, D::Error> {
    duration(input).map(Some)
}

fn size<'a, D: Deserializer<'a>>(input: D) -> Result<u64, D::Error> {
    let text = String::deserialize(input);
    let text =
        text.map_err(|_| D::Error::custom("expected a size in quotes, such as \"10MiB\""))?;
    units::size(&text).map_err(D::Error::custom)
}

/// Instances with this tag are reachable by their service's name, without a route.
pub const OPT_IN_TAG: &str = "gateway";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_DURATION: Duration = Duration::from_hours(365 * 24);

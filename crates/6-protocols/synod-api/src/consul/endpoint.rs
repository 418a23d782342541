//! Which path means what, and by which methods.

use bytes::Bytes;
use synod_registry::Status;

use super::Failure;
use super::query::{unescaped, utf8};
use super::services::Listing;

/// What a path means.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// A question about the cluster.
    About(About),
    /// One about the registry.
    List(Listing),
    /// A change of the registry.
    Edit(Edit),
    /// A key, or a prefix.
    Kv(Bytes),
    /// Several operations on keys as one.
    Txn,
    /// Something about sessions.
    Session(SessionCall),
}

/// A question about the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum About {
    /// `agent/self`.
    Agent,
    /// `agent/members`.
    Members,
    /// `status/leader`.
    Leader,
    /// `status/peers`.
    Peers,
    /// `catalog/datacenters`.
    Datacenters,
    /// `operator/raft/configuration`.
    RaftConfiguration,
}

/// A change of the registry, with the id of what it is about.
#[derive(Clone, Debug)]
pub enum Edit {
    /// `agent/service/register`.
    Register,
    /// `agent/service/deregister`.
    Deregister(String),
    /// `agent/service/maintenance`.
    Maintenance(String),
    /// `agent/maintenance`.
    NodeMaintenance,
    /// `agent/check/register`.
    AddCheck,
    /// `agent/check/deregister`.
    RemoveCheck(String),
    /// A heartbeat; without a status, the body has it.
    Report(String, Option<Status>),
    /// `catalog/register`.
    CatalogRegister,
    /// `catalog/deregister`.
    CatalogDeregister,
}

/// Something about sessions.
#[derive(Clone, Debug)]
pub enum SessionCall {
    /// Begins one.
    Create,
    /// Ends this one.
    Destroy(String),
    /// Starts its time anew.
    Renew(String),
    /// Shows this one.
    Info(String),
    /// Shows those of a node, or all.
    List(Option<String>),
}

impl Endpoint {
    /// Where Prometheus' `http_sd` asks.
    pub const PROMETHEUS: &str = "/synod/v1/prometheus";

    /// Of a path as it was sent.
    pub fn of(path: &str) -> Result<Endpoint, Failure> {
        if path == Endpoint::PROMETHEUS {
            return Ok(Endpoint::List(Listing::Targets));
        }
        let path = path.strip_prefix("/v1/").unwrap_or_default();
        if let Some(key) = path.strip_prefix("kv/") {
            return Ok(Endpoint::Kv(unescaped(key)?.into()));
        }
        if let Some(endpoint) = fixed(path) {
            return Ok(endpoint);
        }
        for (prefix, endpoint) in NAMED {
            match path.strip_prefix(prefix) {
                Some("") => return Err(Failure::bad(format!("Missing name or ID after {prefix}"))),
                Some(name) => return Ok(endpoint(utf8(unescaped(name)?)?)),
                None => {}
            }
        }
        Err(match ABSENT.iter().find(|(absent, _)| path.starts_with(absent)) {
            Some((absent, advice)) => {
                Failure::new(501, format!("Synod does not support /v1/{absent}; {advice}"))
            }
            None => Failure::new(404, "Invalid URL path: not a recognized HTTP API endpoint"),
        })
    }

    /// As in the header `Allow`.
    #[must_use]
    pub fn methods(&self) -> &'static str {
        match self {
            Endpoint::Kv(_) => "OPTIONS,GET,PUT,DELETE",
            Endpoint::About(_)
            | Endpoint::List(_)
            | Endpoint::Session(SessionCall::Info(_) | SessionCall::List(_)) => "OPTIONS,GET",
            Endpoint::Edit(_) | Endpoint::Txn | Endpoint::Session(_) => "OPTIONS,PUT",
        }
    }
}

/// The path without empty, `.` and `..` segments, to which Consul redirects; `None` if it has none.
#[must_use]
pub fn clean_path(path: &str) -> Option<String> {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            segment => segments.push(segment),
        }
    }
    segments.extend(path.ends_with('/').then_some(""));
    Some(format!("/{}", segments.join("/"))).filter(|clean| clean != path)
}

fn fixed(path: &str) -> Option<Endpoint> {
    Some(match path {
        "agent/self" => Endpoint::About(About::Agent),
        "agent/members" => Endpoint::About(About::Members),
        "agent/services" => Endpoint::List(Listing::AgentServices),
        "agent/checks" => Endpoint::List(Listing::AgentChecks),
        "agent/maintenance" => Endpoint::Edit(Edit::NodeMaintenance),
        "agent/service/register" => Endpoint::Edit(Edit::Register),
        "agent/check/register" => Endpoint::Edit(Edit::AddCheck),
        "catalog/datacenters" => Endpoint::About(About::Datacenters),
        "catalog/services" => Endpoint::List(Listing::Services),
        "catalog/nodes" => Endpoint::List(Listing::Nodes),
        "catalog/register" => Endpoint::Edit(Edit::CatalogRegister),
        "catalog/deregister" => Endpoint::Edit(Edit::CatalogDeregister),
        "operator/raft/configuration" => Endpoint::About(About::RaftConfiguration),
        "session/create" => Endpoint::Session(SessionCall::Create),
        "session/list" => Endpoint::Session(SessionCall::List(None)),
        "status/leader" => Endpoint::About(About::Leader),
        "status/peers" => Endpoint::About(About::Peers),
        "kv" => Endpoint::Kv(Bytes::new()),
        "txn" => Endpoint::Txn,
        _ => return None,
    })
}

type Named = fn(String) -> Endpoint;

/// Paths that end in a name; the first that fits counts.
const NAMED: &[(&str, Named)] = &[
    ("health/service/", |name| Endpoint::List(Listing::Health(name))),
    ("health/checks/", |name| Endpoint::List(Listing::ChecksOf(name))),
    ("health/state/", |state| Endpoint::List(Listing::ChecksIn(state))),
    ("health/node/", |name| Endpoint::List(Listing::ChecksOn(name))),
    ("agent/check/pass/", |id| Endpoint::Edit(Edit::Report(id, Some(Status::Passing)))),
    ("agent/check/warn/", |id| Endpoint::Edit(Edit::Report(id, Some(Status::Warning)))),
    ("agent/check/fail/", |id| Endpoint::Edit(Edit::Report(id, Some(Status::Critical)))),
    ("agent/check/update/", |id| Endpoint::Edit(Edit::Report(id, None))),
    ("agent/check/deregister/", |id| Endpoint::Edit(Edit::RemoveCheck(id))),
    ("agent/service/deregister/", |id| Endpoint::Edit(Edit::Deregister(id))),
    ("agent/service/maintenance/", |id| Endpoint::Edit(Edit::Maintenance(id))),
    ("agent/service/", |id| Endpoint::List(Listing::AgentService(id))),
    ("agent/health/service/id/", |id| Endpoint::List(Listing::AgentHealthById(id))),
    ("agent/health/service/name/", |name| Endpoint::List(Listing::AgentHealth(name))),
    ("catalog/service/", |name| Endpoint::List(Listing::Instances(name))),
    ("catalog/node/", |name| Endpoint::List(Listing::Node(name))),
    ("catalog/node-services/", |name| Endpoint::List(Listing::NodeServices(name))),
    ("session/destroy/", |id| Endpoint::Session(SessionCall::Destroy(id))),
    ("session/renew/", |id| Endpoint::Session(SessionCall::Renew(id))),
    ("session/info/", |id| Endpoint::Session(SessionCall::Info(id))),
    ("session/node/", |name| Endpoint::Session(SessionCall::List(Some(name)))),
];

/// Parts of Consul that are not here. Clients would take a 404 for "there are none".
const ABSENT: &[(&str, &str)] = &[
    ("acl", "use users and roles, with NAME:PASSWORD as the token"),
    ("agent/connect", NO_MESH),
    ("agent/force-leave", "use `synod member remove`, or catalog/deregister for a catalog node"),
    ("agent/host", "use `synod doctor`"),
    ("agent/join", "use `synod member add`"),
    ("agent/leave", "stop the node with SIGTERM, and use `synod member remove` to remove it"),
    ("agent/metrics", "read /metrics on the client port"),
    ("agent/monitor", "read the node's standard error, and set its level with SYNOD_LOG"),
    ("agent/reload", "restart the node to change its settings"),
    ("agent/token", "nodes need no token"),
    ("agent/version", "read agent/self"),
    ("catalog/connect", NO_MESH),
    ("catalog/gateway-services", NO_MESH),
    ("config", NO_MESH),
    ("connect", NO_MESH),
    ("coordinate", "it does not measure network distances"),
    ("discovery-chain", NO_MESH),
    ("event", "watch a key instead"),
    ("exported-services", ONE_DATACENTER),
    ("health/connect", NO_MESH),
    ("health/ingress", NO_MESH),
    ("internal", "use Synod's console instead of Consul's UI"),
    ("namespace", ONE_DATACENTER),
    ("operator", "use `synod member` and `synod doctor`"),
    ("partition", ONE_DATACENTER),
    ("peering", ONE_DATACENTER),
    ("query", "use health/service with a filter"),
    ("snapshot", "use `synod snapshot save`"),
];

const NO_MESH: &str = "it has no service mesh";
const ONE_DATACENTER: &str = "a cluster is one datacenter, without namespaces, partitions or peers";

//! Converts a service to the four xDS resources, all named after it.
//!
//! An unregistered name is a service without endpoints, so calls fail at once instead of after the client's
//! 15 s timeout, and succeed as soon as an instance registers.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use synod_base::Revision;
use synod_proto::xds as pb;
use synod_registry::{Catalog, Instance, Service};

use super::profile::Profile;

/// A resource type. Updates are sent in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// CDS: the load balancing policy.
    Cluster,
    /// EDS: the addresses of the instances.
    Endpoints,
    /// LDS: the first resource that a client requests.
    Listener,
    /// RDS: maps calls to clusters.
    Routes,
}

impl Kind {
    /// Its name on the wire.
    #[must_use]
    pub fn type_url(self) -> &'static str {
        match self {
            Kind::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Kind::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Kind::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Kind::Routes => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
        }
    }

    pub(super) fn of(type_url: &str) -> Option<Kind> {
        let all = [Kind::Cluster, Kind::Endpoints, Kind::Listener, Kind::Routes];
        all.into_iter().find(|kind| kind.type_url() == type_url)
    }

    /// Whether clients treat a resource that is missing from a response as deleted.
    pub(super) fn requires_full_state(self) -> bool {
        matches!(self, Kind::Cluster | Kind::Listener)
    }

    /// Encodes a service's resource for a client.
    pub(super) fn resource(self, name: &str, service: &Service, client: &Profile) -> pb::Any {
        let (type_url, name) = (self.type_url(), name.to_owned());
        match self {
            Kind::Cluster => packed(type_url, &cluster(name, service, client)),
            Kind::Endpoints => packed(type_url, &endpoints(name, service, client)),
            Kind::Listener => packed(type_url, &listener(name)),
            Kind::Routes => packed(type_url, &routes(name)),
        }
    }
}

/// A cache of resources at one catalog index. All streams share it, so a change is encoded only once.
#[derive(Debug, Default)]
pub struct Resources {
    index: Revision,
    cache: BTreeMap<(Kind, String, Profile), pb::Any>,
}

impl Resources {
    pub(super) fn get(
        &mut self,
        catalog: &Catalog,
        kind: Kind,
        name: &str,
        client: &Profile,
    ) -> pb::Any {
        if self.index != catalog.index() || self.cache.len() >= MAX_CACHED {
            *self = Resources { index: catalog.index(), cache: BTreeMap::new() };
        }
        let known = self.cache.entry((kind, name.to_owned(), client.clone()));
        known.or_insert_with(|| kind.resource(name, &catalog.service(name), client)).clone()
    }
}

/// `None` without an IP address and port: one host name makes clients reject all endpoints.
pub(super) fn socket_of(instance: &Instance) -> Option<(IpAddr, u16)> {
    (instance.port != 0).then_some((instance.host.parse().ok()?, instance.port))
}

fn listener(name: String) -> pb::Listener {
    use pb::http_connection_manager::{Filter, Rds};
    let rds = Some(Rds { config_source: same_stream(), route_config_name: name.clone() });
    let router = Filter { name: "router".into(), typed_config: Some(packed(ROUTER, &())) };
    let manager = packed(MANAGER, &pb::HttpConnectionManager { rds, http_filters: vec![router] });
    pb::Listener { name, api_listener: Some(pb::listener::Api { api_listener: Some(manager) }) }
}

fn routes(name: String) -> pb::RouteConfiguration {
    let route = pb::Route {
        r#match: Some(pb::route::Match { prefix: Some(String::new()) }),
        route: Some(pb::route::Action { cluster: name.clone() }),
    };
    let host =
        pb::VirtualHost { name: name.clone(), domains: vec!["*".into()], routes: vec![route] };
    pb::RouteConfiguration { name, virtual_hosts: vec![host] }
}

fn cluster(name: String, service: &Service, client: &Profile) -> pb::Cluster {
    use pb::http_protocol_options::{Explicit, Http2};
    let eds_config = client.xds_cluster.clone().map_or_else(same_stream, separate_stream);
    let http2 = (client.is_envoy && requires_http2(service)).then(|| {
        let explicit_http_config = Some(Explicit { http2_protocol_options: Some(Http2 {}) });
        let options = pb::HttpProtocolOptions { explicit_http_config };
        (HTTP_OPTIONS.to_owned(), packed(&format!("type.googleapis.com/{HTTP_OPTIONS}"), &options))
    });
    pb::Cluster {
        name,
        r#type: BY_EDS,
        eds_cluster_config: Some(pb::cluster::Eds { eds_config }),
        typed_extension_protocol_options: http2.into_iter().collect(),
    }
}

/// A cluster has one protocol, so all instances must agree.
pub(super) fn requires_http2(service: &Service) -> bool {
    let instances = &service.instances;
    !instances.is_empty() && instances.values().all(|record| record.instance.requires_http2())
}

/// gRPC's round robin respects only locality weights, so instances with the same zone and weight form one
/// locality. Other zones are used when the client can reach no instance in its own.
fn endpoints(
    cluster_name: String,
    service: &Service,
    client: &Profile,
) -> pb::ClusterLoadAssignment {
    let own = client.zone.as_str();
    let mut localities: BTreeMap<(&str, u16), Vec<pb::LbEndpoint>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for instance in service.routable().map(|record| &record.instance) {
        let Some((ip, port)) = socket_of(instance).filter(|at| seen.insert(*at)) else { continue };
        let socket = pb::SocketAddress { address: ip.to_string(), port_value: port.into() };
        let address = Some(pb::Address { socket_address: Some(socket) });
        // Envoy ignores locality weights by default.
        let load_balancing_weight =
            client.is_envoy.then(|| pb::Weight { value: instance.weight.into() });
        let endpoint =
            pb::LbEndpoint { endpoint: Some(pb::Endpoint { address }), load_balancing_weight };
        localities.entry((&instance.zone, instance.weight)).or_default().push(endpoint);
    }
    let has_own = !own.is_empty() && localities.keys().any(|(zone, _)| *zone == own);
    let endpoints = localities.into_iter().map(|((zone, weight), lb_endpoints)| {
        let value = u32::from(weight).saturating_mul(lb_endpoints.len() as u32);
        pb::LocalityLbEndpoints {
            locality: Some(pb::Locality {
                zone: zone.into(),
                sub_zone: format!("weight-{weight}"),
            }),
            lb_endpoints,
            load_balancing_weight: Some(pb::Weight { value }),
            priority: u32::from(has_own && zone != own),
        }
    });
    pb::ClusterLoadAssignment { cluster_name, endpoints: endpoints.collect() }
}

fn same_stream() -> Option<pb::ConfigSource> {
    Some(pb::ConfigSource {
        ads: Some(Default::default()),
        api_config_source: None,
        resource_api_version: V3,
    })
}

fn separate_stream(cluster_name: String) -> Option<pb::ConfigSource> {
    use pb::api_config_source::{EnvoyGrpc, GrpcService};
    let grpc_services = vec![GrpcService { envoy_grpc: Some(EnvoyGrpc { cluster_name }) }];
    let source = pb::ApiConfigSource { api_type: GRPC, grpc_services, transport_api_version: V3 };
    Some(pb::ConfigSource { ads: None, api_config_source: Some(source), resource_api_version: V3 })
}

fn packed(type_url: &str, message: &impl Message) -> pb::Any {
    pb::Any { type_url: type_url.to_owned(), value: message.encode_to_vec() }
}

const MAX_CACHED: usize = 64;
const BY_EDS: i32 = 3;
const GRPC: i32 = 2;
const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
const V3: i32 = 2;
const ROUTER: &str = "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router";
const MANAGER: &str = "type.googleapis.com/\
    envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

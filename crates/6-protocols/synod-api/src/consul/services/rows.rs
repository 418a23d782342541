//! Nodes, instances and checks as they stand in Consul's answers.

use core::net::IpAddr;
use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;
use synod_registry::{Listed, Probe, Status};

use super::foreign::{Foreign, TaggedAddress, check_id, consul_id};
use super::{AGENT, NODES, SERF_HEALTH, Scene, is_by_consul, node_of};

type Words = BTreeMap<String, String>;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NodeRow<'a> {
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Words,
    meta: &'a Words,
    create_index: i64,
    modify_index: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ServiceRow<'a> {
    #[serde(rename = "ID")]
    pub id: &'a str,
    kind: &'a str,
    service: &'a str,
    tags: &'a [String],
    address: &'a str,
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    meta: Cow<'a, Words>,
    port: u16,
    weights: Weights,
    enable_tag_override: bool,
    datacenter: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    create_index: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    modify_index: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_hash: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: u16,
    warning: u16,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CheckRow<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    pub id: Cow<'a, str>,
    name: Cow<'a, str>,
    pub status: Status,
    notes: Cow<'a, str>,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    #[serde(rename = "Type")]
    kind: &'a str,
    /// Empty, as for an agent's checks in Consul: headers of probes may be secret.
    definition: Words,
    create_index: i64,
    modify_index: i64,
}

/// Of `health/service`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct HealthRow<'a> {
    node: NodeRow<'a>,
    service: ServiceRow<'a>,
    checks: Vec<CheckRow<'a>>,
}

/// Of `catalog/service`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct FlatRow<'a> {
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Words,
    node_meta: &'a Words,
    service_kind: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    pub service_name: &'a str,
    pub service_tags: &'a [String],
    service_address: &'a str,
    service_tagged_addresses: BTreeMap<String, TaggedAddress>,
    service_meta: Cow<'a, Words>,
    service_port: u16,
    service_weights: Weights,
    service_enable_tag_override: bool,
    create_index: i64,
    modify_index: i64,
}

impl<'a> NodeRow<'a> {
    pub(super) fn of(node: &'a Listed, scene: &'a Scene) -> Self {
        let (mut foreign, host) = (Foreign::of(&node.instance), &node.instance.host);
        if node.instance.id == AGENT {
            let tags = ["lan", "wan"].iter().chain(default_address_tags(host));
            foreign.node_addresses.extend(tags.map(|tag| ((*tag).to_owned(), host.clone())));
        }
        NodeRow {
            id: foreign.uuid,
            node: &node.instance.id,
            address: &node.instance.host,
            datacenter: scene.datacenter(),
            tagged_addresses: foreign.node_addresses,
            meta: &node.instance.metadata,
            create_index: node.created.0.max(1),
            modify_index: node.modified.0.max(1),
        }
    }
}

impl<'a> ServiceRow<'a> {
    pub(super) fn of(listed: &'a Listed, scene: &'a Scene) -> Self {
        ServiceRow {
            create_index: Some(listed.created.0.max(1)),
            modify_index: Some(listed.modified.0.max(1)),
            ..ServiceRow::of_agent(listed, scene)
        }
    }

    /// Without indices: it does not change when a check does.
    pub(super) fn of_agent(listed: &'a Listed, scene: &'a Scene) -> Self {
        let (instance, mut foreign) = (&listed.instance, Foreign::of(&listed.instance));
        let is_the_nodes =
            foreign.inherits_address && instance.host == scene.home(listed).instance.host;
        if foreign.node == AGENT && !is_the_nodes {
            let own = || TaggedAddress { address: instance.host.clone(), port: instance.port };
            for tag in default_address_tags(&instance.host) {
                foreign.addresses.entry((*tag).to_owned()).or_insert_with(own);
            }
        }
        let mut meta = Cow::Borrowed(&instance.metadata);
        if !instance.zone.is_empty() && !meta.contains_key("zone") {
            meta.to_mut().insert("zone".to_owned(), instance.zone.clone());
        }
        let warning = foreign.warning_weight.unwrap_or(instance.weight);
        ServiceRow {
            id: consul_id(instance),
            kind: "",
            service: &instance.service,
            tags: &instance.tags,
            address: if is_the_nodes { "" } else { &instance.host },
            tagged_addresses: foreign.addresses,
            meta,
            port: instance.port,
            weights: Weights { passing: instance.weight, warning },
            enable_tag_override: foreign.tag_override,
            datacenter: scene.datacenter(),
            create_index: None,
            modify_index: None,
            content_hash: None,
        }
    }
}

impl<'a> CheckRow<'a> {
    /// Those of an instance or of a node; a drain is one of them.
    pub(super) fn all_of(listed: &'a Listed) -> Vec<Self> {
        let (instance, mut labels) = (&listed.instance, Foreign::of(&listed.instance).labels);
        let mut rows = Vec::from_iter(CheckRow::serf_health(listed));
        for check in &instance.checks {
            let label = labels.remove(&check.id).unwrap_or_default();
            let (status, output) = listed.state_of(check);
            let name = match label.name.is_empty() {
                true if instance.service == NODES => check.id.clone(),
                true => format!("Service '{}' check", instance.service),
                false => label.name,
            };
            rows.push(CheckRow {
                id: check_id(instance, &check.id),
                name: name.into(),
                notes: label.notes.into(),
                status,
                output,
                kind: kind(&check.probe),
                ..CheckRow::blank(listed)
            });
        }
        if let Some(reason) = &listed.draining {
            let (id, of) = match instance.service.as_str() {
                NODES => ("_node_maintenance".to_owned(), "Node"),
                _ => (format!("_service_maintenance:{}", consul_id(instance)), "Service"),
            };
            rows.push(CheckRow {
                id: id.into(),
                name: format!("{of} Maintenance Mode").into(),
                notes: reason.into(),
                status: Status::Critical,
                kind: "maintenance",
                ..CheckRow::blank(listed)
            });
        }
        rows
    }

    /// The agent lives, or it would not answer.
    fn serf_health(node: &'a Listed) -> Option<Self> {
        (node.instance.service == NODES && node.instance.id == AGENT).then(|| CheckRow {
            id: SERF_HEALTH.into(),
            name: "Serf Health Status".into(),
            output: "Agent alive and reachable",
            ..CheckRow::blank(node)
        })
    }

    pub(super) fn blank(listed: &'a Listed) -> Self {
        let instance = &listed.instance;
        let is_node = instance.service == NODES;
        CheckRow {
            node: node_of(instance),
            id: Cow::default(),
            name: Cow::default(),
            status: Status::Passing,
            notes: Cow::default(),
            output: "",
            service_id: if is_node { "" } else { consul_id(instance) },
            service_name: if is_node { "" } else { &instance.service },
            service_tags: &instance.tags,
            kind: "",
            definition: Words::new(),
            create_index: listed.created.0.max(1),
            modify_index: listed.modified.0.max(1),
        }
    }
}

impl<'a> HealthRow<'a> {
    pub(super) fn of(listed: &'a Listed, scene: &'a Scene) -> Self {
        let node = scene.home(listed);
        let mut checks = match is_by_consul(&listed.instance) {
            true => CheckRow::all_of(node),
            false => Vec::from_iter(CheckRow::serf_health(node)),
        };
        // What stands for a missing node has no name.
        let (service, name) = (ServiceRow::of(listed, scene), node_of(&listed.instance));
        checks.iter_mut().for_each(|check| check.node = name);
        checks.extend(CheckRow::all_of(listed));
        HealthRow { node: NodeRow { node: name, ..NodeRow::of(node, scene) }, service, checks }
    }
}

impl<'a> FlatRow<'a> {
    pub(super) fn of(listed: &'a Listed, scene: &'a Scene) -> Self {
        let (service, node) =
            (ServiceRow::of(listed, scene), NodeRow::of(scene.home(listed), scene));
        FlatRow {
            id: node.id,
            node: node_of(&listed.instance),
            address: node.address,
            datacenter: node.datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_kind: service.kind,
            service_id: service.id,
            service_name: service.service,
            service_tags: service.tags,
            service_address: service.address,
            service_tagged_addresses: service.tagged_addresses,
            service_meta: service.meta,
            service_port: service.port,
            service_weights: service.weights,
            service_enable_tag_override: service.enable_tag_override,
            create_index: listed.created.0.max(1),
            modify_index: listed.modified.0.max(1),
        }
    }
}

/// The entries of `TaggedAddresses` that a Consul agent fills in with an IP address.
fn default_address_tags(host: &str) -> &'static [&'static str] {
    match host.parse() {
        Ok(IpAddr::V4(_)) => &["lan_ipv4", "wan_ipv4"],
        Ok(IpAddr::V6(_)) => &["lan_ipv6", "wan_ipv6"],
        Err(_) => &[],
    }
}

fn kind(probe: &Probe) -> &'static str {
    match probe {
        Probe::Http { .. } => "http",
        Probe::Tcp { .. } => "tcp",
        Probe::Grpc { .. } => "grpc",
        Probe::Exec { .. } => "script",
        Probe::Ttl { .. } => "ttl",
        Probe::Told => "",
    }
}

//! Parses query names into lookups.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeSet;

use synod_registry::Catalog;

use super::Question;
use crate::consul::Datacenter;
use crate::consul::services::{AGENT, CatalogScope};

/// A name that is answered here, in lower case.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Name {
    /// `consul`.
    Zone,
    /// `service.consul` and similar. NXDOMAIN would tell resolvers that no name under them exists.
    EmptyNonTerminal,
    /// `[TAG.]NAME.service.consul`, `_NAME._TAG.service.consul`.
    Service {
        name: String,
        /// Empty matches all instances.
        tag: String,
    },
    /// `NODE.node.consul`.
    Node(String),
    /// `HEX.addr.consul`.
    Address(IpAddr),
    /// A name under `in-addr.arpa` or `ip6.arpa`.
    Reverse(IpAddr),
    /// Anything else below `consul`.
    Absent,
}

impl Name {
    /// Parses the question's name; `None` if it is in another zone.
    #[must_use]
    pub fn of(question: &Question, catalog: &Catalog, datacenter: &Datacenter) -> Option<Name> {
        Name::of_labels(question.labels.iter().map(String::as_str).collect(), catalog, datacenter)
    }

    pub(super) fn of_labels(
        labels: Vec<&str>,
        catalog: &Catalog,
        datacenter: &Datacenter,
    ) -> Option<Name> {
        let backwards = |labels: &[&str], between| {
            labels.iter().rev().copied().collect::<Vec<_>>().join(between)
        };
        match &labels[..] {
            ["consul"] => Some(Name::Zone),
            [within @ .., name, "dc", "consul"] | [within @ .., name, "consul"]
                if *name == datacenter.as_str() =>
            {
                Some(Name::within(within, catalog))
            }
            [within @ .., "consul"] => Some(Name::within(within, catalog)),
            [parts @ .., "in-addr", "arpa"] => {
                backwards(parts, ".").parse().ok().map(Name::Reverse)
            }
            [digits @ .., "ip6", "arpa"] if digits.len() == 32 => {
                from_hex(&backwards(digits, "")).map(Name::Reverse)
            }
            _ => None,
        }
    }

    /// The scopes needed to answer. There can be several, because service names may differ only in case.
    #[must_use]
    pub fn scopes(&self, catalog: &Catalog) -> BTreeSet<CatalogScope> {
        match self {
            Name::Service { name, .. } => {
                let firsts =
                    catalog.services_like(name).filter_map(|s| s.instances.values().next());
                let parts: BTreeSet<_> = firsts
                    .map(|first| CatalogScope::Service(first.instance.service.clone()))
                    .collect();
                if parts.is_empty() { [CatalogScope::Service(name.clone())].into() } else { parts }
            }
            Name::Reverse(_) => [CatalogScope::All].into(),
            _ => [CatalogScope::Nodes].into(),
        }
    }

    /// Whether it names a node other than the cluster's own.
    #[must_use]
    pub fn is_external_node(&self) -> bool {
        matches!(self, Name::Node(name) if name != AGENT)
    }

    fn within(labels: &[&str], catalog: &Catalog) -> Name {
        let service = |name: &str, tag: &str| Name::Service { name: name.into(), tag: tag.into() };
        let is_known = |name: &str| catalog.services_like(name).next().is_some();
        match labels {
            [] | ["service" | "node" | "addr" | "dc"] => Name::EmptyNonTerminal,
            [tag] | [tag, "service"] if tag.starts_with('_') && !is_known(tag) => {
                Name::EmptyNonTerminal
            }
            [name, tag] | [name, tag, "service"]
                if name.starts_with('_') && tag.starts_with('_') =>
            {
                service(&name[1..], if *tag == "_tcp" { "" } else { &tag[1..] })
            }
            // gRPC service names contain dots.
            [whole @ .., "service"] if is_known(&whole.join(".")) => service(&whole.join("."), ""),
            [tag @ .., name, "service"] => service(name, &tag.join(".")),
            [name @ .., "node"] => Name::Node(name.join(".")),
            [hex, "addr"] => from_hex(hex).map_or(Name::Absent, Name::Address),
            _ => Name::Absent,
        }
    }
}

/// The name that stands for an address.
pub(super) fn of_address(address: IpAddr, datacenter: &str) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}.addr.{datacenter}.consul", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}.addr.{datacenter}.consul", address.to_bits()),
    }
}

pub(super) fn of_node(node: &str, datacenter: &str) -> String {
    format!("{node}.node.{datacenter}.consul")
}

fn from_hex(digits: &str) -> Option<IpAddr> {
    let bits = u128::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
    match digits.len() {
        8 => Some(Ipv4Addr::from_bits(bits as u32).into()),
        32 => Some(Ipv6Addr::from_bits(bits).into()),
        _ => None,
    }
}

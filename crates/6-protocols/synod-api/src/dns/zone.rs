//! The records of a name. None may be remembered: a drained instance would get calls for that long.

use core::net::{IpAddr, Ipv6Addr};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fastrand::Rng;
use synod_registry::{Catalog, Listed, Status};

use super::name::{self, Name};
use super::wire::{
    A, AAAA, ANY, ASKED, CNAME, Code, Data, Message, NS, PTR, Question, SOA, SRV, Section, TXT,
    encoded,
};
use crate::consul::Datacenter;
use crate::consul::services::{AGENT, Scene, inherits_address};

/// An answer in the making.
#[derive(Debug)]
pub struct Answer<'a> {
    message: Message<'a>,
    datacenter: &'a Datacenter,
    code: Code,
    /// The type of the records that are being added.
    kind: u16,
    /// Where they are being added.
    section: Section,
    /// Whose they are.
    owner: Vec<u8>,
    /// The records that this owner already has.
    given: BTreeSet<Data>,
    /// Targets of CNAME and SRV records whose addresses are still to be added: each name in lower
    /// case, and as an owner.
    pending: VecDeque<(String, Vec<u8>)>,
    /// The names that were asked for or have been pending, so that a cycle of aliases ends.
    seen: BTreeSet<String>,
}

impl<'a> Answer<'a> {
    /// From the scenes of the name's parts. The seed decides the order of instances.
    #[must_use]
    pub fn to(
        question: &'a Question,
        datacenter: &'a Datacenter,
        name: &Name,
        scenes: &[Scene],
        seed: u64,
    ) -> Self {
        let mut answer = Answer {
            message: Message::to(question),
            datacenter,
            code: Code::NoError,
            kind: question.kind,
            section: Section::Answer,
            owner: ASKED.to_vec(),
            given: BTreeSet::new(),
            pending: VecDeque::new(),
            seen: [question.labels.join(".")].into(),
        };
        answer.code = answer.of_name(name, scenes, seed);
        if question.kind == SRV {
            (answer.section, answer.kind) = (Section::Additional, ANY);
        }
        answer
    }

    /// The next name in this zone that the answer refers to, and whose addresses belong in it.
    pub fn next_target(&mut self, catalog: &Catalog) -> Option<Name> {
        let (target, owner) = self.pending.pop_front()?;
        self.owner = owner;
        self.given.clear();
        Name::of_labels(target.split('.').collect(), catalog, self.datacenter)
    }

    /// Adds the records of the name that [`Answer::next_target`] returned.
    pub fn follow(&mut self, name: &Name, scenes: &[Scene], seed: u64) {
        self.of_name(name, scenes, seed);
    }

    /// The packet.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        if self.message.is_empty() && self.code != Code::Refused {
            let record = start_of_authority(self.datacenter.as_str());
            self.message.add(Section::Authority, &own("consul"), TTL, &record);
        }
        self.message.finish(self.code)
    }

    fn of_name(&mut self, name: &Name, scenes: &[Scene], seed: u64) -> Code {
        let exists = match name {
            Name::Zone => {
                let datacenter = self.datacenter.as_str();
                let server = name::of_node(AGENT, datacenter);
                self.offer(start_of_authority(datacenter));
                self.offer(Data { kind: NS, bytes: own(&server) });
                true
            }
            Name::Branch => true,
            Name::Service { tag, .. } => self.of_service(scenes, tag, Rng::with_seed(seed)),
            Name::Node(name) => {
                let mut nodes = scenes.iter().flat_map(Scene::nodes);
                let node = nodes.find(|node| node.instance.id.eq_ignore_ascii_case(name));
                node.map(|node| self.of_node(node)).is_some()
            }
            Name::Address(address) => self.offer(Data::address(*address)),
            Name::Reverse(address) => {
                scenes.iter().for_each(|scene| self.of_address(scene, *address));
                // That zone is somebody else's: what is not known here may well be there.
                return if self.message.is_empty() { Code::Refused } else { Code::NoError };
            }
            Name::Absent => false,
        };
        if exists { Code::NoError } else { Code::NoSuchName }
    }

    /// Adds the record if it is wanted and new. False when the message is full.
    fn offer(&mut self, data: Data) -> bool {
        let is_wanted = match self.section {
            Section::Additional => matches!(data.kind, A | AAAA | CNAME),
            _ if data.kind == CNAME => matches!(self.kind, A | AAAA | CNAME | ANY),
            _ => self.kind == data.kind || self.kind == ANY,
        };
        !is_wanted
            || !self.given.insert(data.clone())
            || self.message.add(self.section, &self.owner, TTL, &data)
    }

    fn offer_name(&mut self, kind: u16, name: &str) -> bool {
        let Some(bytes) = encoded(name) else { return true };
        let fits = self.offer(Data { kind, bytes: bytes.clone() });
        let wants_addresses = matches!(self.kind, A | AAAA) || self.section == Section::Additional;
        if fits && kind == CNAME && wants_addresses {
            self.look_up_later(name, bytes);
        }
        fits
    }

    fn look_up_later(&mut self, name: &str, owner: Vec<u8>) {
        if let Some(name) = in_zone(name)
            && self.seen.len() <= MOST_TARGETS
            && self.seen.insert(name.clone())
        {
            self.pending.push_back((name, owner));
        }
    }

    /// Whether there is an instance to go to. Only as many are looked at as fit.
    fn of_service(&mut self, scenes: &[Scene], tag: &str, mut dice: Rng) -> bool {
        let mut left = Vec::new();
        scenes.iter().for_each(|scene| left.extend(scene.instances().map(|one| (scene, one))));
        let (mut alias, mut has_address, mut targets) = (None, false, BTreeMap::new());
        while !left.is_empty() {
            let (scene, listed) = left.swap_remove(dice.usize(..left.len()));
            let instance = &listed.instance;
            let has_tag = || instance.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
            if !tag.is_empty() && !has_tag() || scene.status(listed) == Status::Critical {
                continue;
            }
            let address = instance.host.parse().ok();
            match address {
                Some(_) => has_address = true,
                None => alias = Some(&instance.host),
            }
            if self.kind != SRV {
                if address.is_some_and(|address| !self.offer(Data::address(address))) {
                    break;
                }
            } else if let Some(target) = target(scene, listed, address) {
                let numbers = [1, scene.weight(listed), instance.port].map(u16::to_be_bytes);
                let record = Data { kind: SRV, bytes: [numbers.as_flattened(), &target].concat() };
                if !self.given.insert(record.clone()) {
                    continue;
                }
                let address = address.map(Data::address);
                let address_bytes = match &address {
                    _ if targets.contains_key(&target) => None,
                    Some(address) => Some(address.bytes.len()),
                    None => in_zone(&instance.host).map(|_| size_of::<Ipv6Addr>()),
                };
                let Some(owner) = self.message.add_service(TTL, &record, address_bytes) else {
                    break;
                };
                targets.entry(target).or_insert((owner, address, &instance.host));
            }
        }
        // A name has one alias or addresses, never both.
        if let Some(alias) = alias.filter(|_| !has_address) {
            self.offer_name(CNAME, alias);
        }
        for (owner, address, host) in targets.into_values() {
            match address {
                Some(address) => drop(self.message.add(Section::Additional, &owner, TTL, &address)),
                None => self.look_up_later(host, owner),
            }
        }
        has_address || alias.is_some()
    }

    fn of_node(&mut self, node: &Listed) {
        match node.instance.host.parse() {
            Ok(address) => self.offer(Data::address(address)),
            Err(_) => self.offer_name(CNAME, &node.instance.host),
        };
        for (key, value) in &node.instance.metadata {
            // As in Consul, this prefix asks for the value alone.
            let is_bare = key.to_ascii_lowercase().starts_with("rfc1035-") && !value.is_empty();
            let text = if is_bare { value.clone() } else { format!("{key}={value}") };
            let pieces = text.as_bytes().chunks(u8::MAX.into());
            let bytes = pieces.flat_map(|piece| [&[piece.len() as u8], piece].concat()).collect();
            self.offer(Data { kind: TXT, bytes });
        }
    }

    fn of_address(&mut self, scene: &Scene, address: IpAddr) {
        let is_there = |listed: &&Listed| listed.instance.host.parse() == Ok(address);
        let datacenter = scene.datacenter();
        let node = scene.nodes().find(is_there);
        let node = node.map(|node| name::of_node(&node.instance.id, datacenter));
        let of_service =
            |listed: &Listed| format!("{}.service.{datacenter}.consul", listed.instance.service);
        if let Some(name) = node.or_else(|| scene.instances().find(is_there).map(of_service)) {
            self.offer_name(PTR, &name);
        }
    }
}

/// A name for its host that can be asked for by itself.
fn target(scene: &Scene, listed: &Listed, address: Option<IpAddr>) -> Option<Vec<u8>> {
    let (instance, node) = (&listed.instance, &scene.home(listed).instance);
    let Some(address) = address else { return encoded(&instance.host) };
    let is_plain =
        node.id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_the_nodes = is_plain && inherits_address(instance) && instance.host == node.host;
    let datacenter = scene.datacenter();
    let of_node = is_the_nodes.then(|| encoded(&name::of_node(&node.id, datacenter))).flatten();
    of_node.or_else(|| encoded(&name::of_address(address, datacenter)))
}

/// The name in lower case and without a final dot, if it is under `consul.`.
fn in_zone(name: &str) -> Option<String> {
    let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    name.ends_with(".consul").then_some(name)
}

/// Nobody copies this zone, so only the last number counts: how long a "no" may be remembered.
fn start_of_authority(datacenter: &str) -> Data {
    let numbers = [1, 3600, 600, 86_400, TTL].map(u32::to_be_bytes).concat();
    let bytes =
        [own(&name::of_node(AGENT, datacenter)), own("hostmaster.consul"), numbers].concat();
    Data { kind: SOA, bytes }
}

fn own(name: &str) -> Vec<u8> {
    encoded(name).expect("the zone's own names are short")
}

const TTL: u32 = 0;
/// Names in this zone whose addresses are looked up for one answer.
const MOST_TARGETS: usize = 256;

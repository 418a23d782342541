//! The records of a name. None may be remembered: a drained instance would get calls for that long.

use core::net::IpAddr;
use std::collections::BTreeSet;

use fastrand::Rng;
use synod_registry::{Catalog, Listed, Status};

use super::name::{self, Name};
use super::wire::{
    A, AAAA, ANY, ASKED, CNAME, Code, Data, Message, NS, PTR, Question, SOA, SRV, Section, TXT,
    encoded,
};
use crate::consul::services::{AGENT, Scene, inherits_address};

/// An answer in the making.
#[derive(Debug)]
pub struct Answer<'a> {
    message: Message<'a>,
    code: Code,
    /// What is asked for.
    kind: u16,
    /// Whose records are being added.
    owner: Vec<u8>,
    given: BTreeSet<Data>,
    /// What the name is a CNAME of, in lower case.
    alias: Option<String>,
}

impl<'a> Answer<'a> {
    /// From the scenes of the name's parts. The seed decides the order of instances.
    #[must_use]
    pub fn to(question: &'a Question, name: &Name, scenes: &[Scene], seed: u64) -> Self {
        let mut answer = Answer {
            message: Message::to(question),
            code: Code::NoError,
            kind: question.kind,
            owner: ASKED.to_vec(),
            given: BTreeSet::new(),
            alias: None,
        };
        answer.code = answer.of_name(name, scenes, seed);
        answer
    }

    /// The name of this zone at which the addresses are, if the one asked for is an alias.
    #[must_use]
    pub fn leads_to(&self, catalog: &Catalog) -> Option<Name> {
        let alias = self.alias.as_ref().filter(|_| matches!(self.kind, A | AAAA))?;
        Name::of_labels(alias.split_terminator('.').collect(), catalog)
    }

    /// Adds the records of that name.
    pub fn follow(&mut self, name: &Name, scenes: &[Scene], seed: u64) {
        if let Some(owner) = self.alias.as_deref().and_then(encoded) {
            self.owner = owner;
            self.of_name(name, scenes, seed);
        }
    }

    /// The packet.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        if self.message.is_empty() && self.code != Code::Refused {
            self.message.add(Section::Authority, &own("consul"), TTL, &start_of_authority());
        }
        self.message.finish(self.code)
    }

    fn of_name(&mut self, name: &Name, scenes: &[Scene], seed: u64) -> Code {
        let exists = match name {
            Name::Zone => {
                self.offer(start_of_authority());
                self.offer(Data { kind: NS, bytes: own(&name::of_node(AGENT)) });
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

    /// Answers with it if it is asked for and new. False when the message is full.
    fn offer(&mut self, data: Data) -> bool {
        let is_asked = self.kind == data.kind
            || self.kind == ANY
            || data.kind == CNAME && matches!(self.kind, A | AAAA);
        !is_asked
            || !self.given.insert(data.clone())
            || self.message.add(Section::Answer, &self.owner, TTL, &data)
    }

    fn offer_name(&mut self, kind: u16, name: &str) -> bool {
        if kind == CNAME {
            self.alias = Some(name.to_ascii_lowercase());
        }
        encoded(name).is_none_or(|bytes| self.offer(Data { kind, bytes }))
    }

    /// Whether there is an instance to go to. Only as many are looked at as fit.
    fn of_service(&mut self, scenes: &[Scene], tag: &str, mut dice: Rng) -> bool {
        let mut left = Vec::new();
        scenes.iter().for_each(|scene| left.extend(scene.instances().map(|one| (scene, one))));
        let (mut alias, mut has_address, mut targets) = (None, false, BTreeSet::new());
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
                let bytes = [numbers.as_flattened(), &target].concat();
                if !self.offer(Data { kind: SRV, bytes }) {
                    break;
                }
                targets.extend(address.map(|address| (target, address)));
            }
        }
        // A name has one alias or addresses, never both.
        if let Some(alias) = alias.filter(|_| !has_address) {
            self.offer_name(CNAME, alias);
        }
        for (target, address) in targets {
            self.message.add(Section::Additional, &target, TTL, &Data::address(address));
        }
        has_address || alias.is_some()
    }

    fn of_node(&mut self, node: &Listed) {
        match node.instance.host.parse() {
            Ok(address) => self.offer(Data::address(address)),
            Err(_) => self.offer_name(CNAME, &node.instance.host),
        };
        for (key, value) in &node.instance.metadata {
            let text = format!("{key}={value}");
            let pieces = text.as_bytes().chunks(u8::MAX.into());
            let bytes = pieces.flat_map(|piece| [&[piece.len() as u8], piece].concat()).collect();
            self.offer(Data { kind: TXT, bytes });
        }
    }

    fn of_address(&mut self, scene: &Scene, address: IpAddr) {
        let is_there = |listed: &&Listed| listed.instance.host.parse() == Ok(address);
        let node = scene.nodes().find(is_there).map(|node| name::of_node(&node.instance.id));
        let of_service = |listed: &Listed| format!("{}.service.consul", listed.instance.service);
        if let Some(name) = node.or_else(|| scene.instances().find(is_there).map(of_service)) {
            self.offer_name(PTR, &name);
        }
    }
}

/// A name for its host that can be asked for by itself.
fn target(scene: &Scene, listed: &Listed, address: Option<IpAddr>) -> Option<Vec<u8>> {
    let (instance, node) = (&listed.instance, &scene.home(listed).instance);
    let Some(address) = address else { return encoded(&instance.host) };
    let is_plain = node.id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let is_the_nodes = is_plain && inherits_address(instance) && instance.host == node.host;
    let of_node = is_the_nodes.then(|| encoded(&name::of_node(&node.id))).flatten();
    of_node.or_else(|| encoded(&name::of_address(address)))
}

/// Nobody copies this zone, so only the last number counts: how long a "no" may be remembered.
fn start_of_authority() -> Data {
    let numbers = [1, 3600, 600, 86_400, TTL].map(u32::to_be_bytes).concat();
    let bytes = [own(&name::of_node(AGENT)), own("hostmaster.consul"), numbers].concat();
    Data { kind: SOA, bytes }
}

fn own(name: &str) -> Vec<u8> {
    encoded(name).expect("the zone's own names are short")
}

const TTL: u32 = 0;

//! [`Topology`]: finds the masters behind a URL, which names a server, a cluster's node, or Sentinels.

use std::time::Duration;

use synod::client::Access;
use synod_rdb::Dialect;
use synod_resp::commands::{self, WRITE};
use synod_resp::{Reply, slot};

use super::digest::hash;
use super::position::Position;
use super::{attribute, checked, entry, failed, field, items, key_count, text, total};
use crate::cli::Failure;
use crate::cli::import::{Address, Connection};
use crate::cli::moving::Source;

pub struct Topology {
    /// Names the source in Synod's status. It has no password.
    pub label: String,
    /// The servers to ask, in order. A cluster's nodes are added as they become known.
    seeds: Vec<Address>,
    sentinel: Option<Sentinel>,
}

struct Sentinel {
    master_name: String,
    login: Vec<Vec<u8>>,
}

/// A master, as it was when it was found.
#[derive(Clone)]
pub struct Master {
    /// It survives a failover, and changes with the slots.
    pub name: String,
    pub address: Address,
    pub replicas: Vec<Address>,
    /// Inclusive ranges; none outside a cluster.
    pub slots: Vec<(u32, u32)>,
    info: String,
    dialect: Dialect,
}

impl Topology {
    pub(super) fn new(source: &Source, timeout: Duration) -> Result<Topology, Failure> {
        let tls = source.tls.read()?;
        let parse = |url: &str| {
            let access = Access { tls: tls.clone(), credentials: None };
            Address::parse("Redis server", url, access, timeout)
        };
        let Some((scheme, rest)) = source.url.split_once("+sentinel://") else {
            let seed = parse(&source.url)?;
            let label = seed.host_and_port.clone();
            return Ok(Topology { label, seeds: vec![seed], sentinel: None });
        };
        let (rest, own_login) = rest.split_once("?sentinel-login=").unwrap_or((rest, ""));
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (hosts, name) = place.split_once('/').unwrap_or_default();
        if name.is_empty() || name.contains(['/', '?']) {
            return Err(Failure::WrongUse(format!("the URL must have the form {SENTINEL_URL}")));
        }
        let seeds = hosts.split(',').map(|host| {
            let port = if host.ends_with(']') || !host.contains(':') { ":26379" } else { "" };
            parse(&format!("{scheme}://{login}@{host}{port}"))
        });
        let seeds = seeds.collect::<Result<Vec<_>, _>>()?;
        let first = &seeds[0].host_and_port;
        let login = parse(&format!("redis://{own_login}@{first}"))?.login;
        let sentinel = Some(Sentinel { master_name: name.into(), login });
        Ok(Topology { label: format!("{first}/{name}"), seeds, sentinel })
    }

    /// Sorted by name. Fails while a master is down or a slot is being migrated.
    pub fn masters(&mut self) -> Result<Vec<Master>, Failure> {
        let mut found = self.ask(&self.seeds[0]);
        for index in 1..self.seeds.len() {
            if found.is_err()
                && let Ok(masters) = self.ask(&self.seeds[index])
            {
                found = Ok(masters);
                self.seeds.swap(0, index);
            }
        }
        let masters = found?;
        for master in masters.iter().filter(|master| !master.slots.is_empty()) {
            for node in master.replicas.iter().chain([&master.address]) {
                add_once(&mut self.seeds, node.clone());
            }
        }
        Ok(masters)
    }

    fn ask(&self, seed: &Address) -> Result<Vec<Master>, Failure> {
        if let Some(sentinel) = &self.sentinel {
            return Ok(vec![sentinel.master(seed)?]);
        }
        let connection = &mut Connection::open(seed)?;
        let info = text(&checked(connection, &["INFO"])?);
        if !field(&info, "sentinel_masters").is_empty() {
            return failed(format!("{seed} is a Sentinel; use {SENTINEL_URL}"));
        } else if field(&info, "cluster_enabled") != "1" {
            return Ok(vec![Master::new(seed.clone(), info)?]);
        }
        let (mut masters, mut down) = (Vec::new(), Vec::new());
        for line in text(&checked(connection, &["CLUSTER", "NODES"])?).lines() {
            let slots = Vec::from_iter(line.split(' ').skip(8).filter_map(slot_range));
            if let Some(&(first, _)) = slots.first() {
                let name = format!("slots-{first}-{:x}", hash(&slots));
                masters.push(Master { name, slots, ..Master::at(cluster_node(seed, line))? });
            } else if line.ends_with("disconnected") && !line.contains("noaddr") {
                down.push(cluster_node(seed, line));
            }
        }
        masters.sort_by(|one, other| one.name.cmp(&other.name));
        let Some(first) = masters.first_mut() else {
            return failed(format!("{seed} knows no slots"));
        };
        // They may return as replicas, so `finish` must report that it cannot fence them.
        first.replicas.extend(down);
        Ok(masters)
    }
}

impl Sentinel {
    fn master(&self, seed: &Address) -> Result<Master, Failure> {
        let mut own = seed.clone();
        own.login.clone_from(&self.login);
        let connection = &mut Connection::open(&own).or_else(|_| Connection::open(seed))?;
        let address =
            |server: &Reply| at(seed, &text(entry(server, "ip")), &text(entry(server, "port")));
        let server = checked(connection, &["SENTINEL", "MASTER", &self.master_name])?;
        let replicas = checked(connection, &["SENTINEL", "REPLICAS", &self.master_name])?;
        if text(entry(&server, "flags")).contains("failover_in_progress") {
            return failed("a failover is in progress; try again when it is complete");
        }
        let mut master = Master::at(address(&server))?;
        for replica in items(&replicas).iter().filter(|own| text(entry(own, "port")) != "0") {
            add_once(&mut master.replicas, address(replica));
        }
        Ok(master)
    }
}

impl Master {
    fn at(address: Address) -> Result<Master, Failure> {
        let connection = &mut Connection::open(&address)?;
        let info = text(&checked(connection, &["INFO"])?);
        if field(&info, "cluster_enabled") == "1" {
            let nodes = text(&checked(connection, &["CLUSTER", "NODES"])?);
            if nodes.contains("->-") || nodes.contains("-<-") {
                return failed(format!("{address} is migrating a slot; try again afterwards"));
            }
        }
        Master::new(address, info)
    }

    fn new(address: Address, info: String) -> Result<Master, Failure> {
        if field(&info, "role") != "master" {
            return failed(format!("{address} is a replica; specify its master, or its Sentinels"));
        }
        let lines = info.lines().filter_map(|line| line.strip_prefix("slave")?.split_once(':'));
        let replicas = Vec::from_iter(lines.filter_map(|(_, replica)| {
            // Tools such as this one have no port.
            let port = attribute(replica, "port").filter(|port| *port != "0")?;
            Some(at(&address, attribute(replica, "ip")?, port))
        }));
        let dialect = Dialect::of_server(&info);
        Ok(Master { name: "master".into(), address, replicas, slots: Vec::new(), info, dialect })
    }

    pub fn offset(&self) -> u64 {
        field(&self.info, "master_repl_offset").parse().unwrap_or(u64::MAX)
    }

    pub fn keys(&self) -> u64 {
        key_count(&self.info)
    }

    /// Such a server replicates relative expiry times, and cannot read Synod's dumps.
    pub fn is_before_redis_7(&self) -> bool {
        let major = field(&self.info, "redis_version").split('.').next().unwrap_or("");
        major.parse::<u32>().is_ok_and(|major| major < 7)
    }

    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    pub fn has_key(&self, name: &[u8]) -> bool {
        let slot = slot::of_key(name);
        self.slots.is_empty()
            || self.slots.iter().any(|&(first, last)| (first..=last).contains(&slot))
    }

    /// Whether it has this replication ID, or had it before its last promotion.
    pub fn has_history(&self, id: &str) -> bool {
        ["master_replid", "master_replid2"].iter().any(|name| field(&self.info, name) == id)
    }

    /// Whether its data includes everything up to this position.
    pub fn includes(&self, at: &Position) -> bool {
        // This is the first offset after its last promotion or restart.
        let since = field(&self.info, "second_repl_offset").parse().unwrap_or(0);
        field(&self.info, "master_replid") == at.id
            || (field(&self.info, "master_replid2") == at.id && at.offset < since)
    }

    pub fn is_same(&self, other: &Master) -> bool {
        self.name == other.name && self.address.host_and_port == other.address.host_and_port
    }
}

/// Counts clients' commands. The offset would also count pings and expired keys.
pub fn write_count(masters: &[Master]) -> Result<u64, Failure> {
    fn is_write(field: &str) -> bool {
        let name = field.trim_start_matches("cmdstat_");
        commands::named(name.as_bytes()).is_some_and(|spec| spec.is(WRITE))
    }
    let mut writes = 0;
    for master in masters {
        let info = checked(&mut Connection::open(&master.address)?, &["INFO", "commandstats"])?;
        writes += total(&text(&info), "calls", is_write);
    }
    Ok(writes)
}

fn add_once(all: &mut Vec<Address>, address: Address) {
    if all.iter().all(|own| own.host_and_port != address.host_and_port) {
        all.push(address);
    }
}

/// Another server with the same login and TLS settings.
pub fn at(like: &Address, host: &str, port: &str) -> Address {
    let mut address = like.clone();
    address.host_and_port =
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    address
}

/// A line of `CLUSTER NODES` starts with `id ip:port@bus[,hostname]`.
fn cluster_node(seed: &Address, line: &str) -> Address {
    let mut parts = line.split(' ').nth(1).unwrap_or("").split(['@', ',']);
    let (ip, port) = parts.next().and_then(|own| own.rsplit_once(':')).unwrap_or_default();
    match parts.nth(1).filter(|name| !name.is_empty()).unwrap_or(ip) {
        // A node that has met no other does not know its address.
        "" => seed.clone(),
        host => at(seed, host, port),
    }
}

fn slot_range(word: &str) -> Option<(u32, u32)> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    Some((first.parse().ok()?, last.parse().ok()?))
}

const SENTINEL_URL: &str =
    "redis[s]+sentinel://[[USER]:PASSWORD@]HOST[:PORT],../MASTER[?sentinel-login=[USER]:PASSWORD]";

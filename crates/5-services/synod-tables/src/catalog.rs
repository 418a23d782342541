//! The catalog of tables and the placement of their partitions. Changes are computed here on a copy;
//! `router/records.rs` loads it from the coordination group and writes it back.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::teams::REDIS_TABLE_PREFIX;
use synod_base::{GroupId, NodeId, wire};
use synod_request::Member;
use synod_request::rows::{Key, Span};

use crate::draft::final_name;
use crate::error::{TableError, ensure};
use crate::placement::{Claim, Host, Load, place_around, place_beside};
use crate::table::{Handover, Partition, REDIS_TABLE, Scheme, Settings, Table, is_internal};
use crate::zones::replica_limit;

/// The prefix of the catalog's keys in the key-value store.
pub const CATALOG_PREFIX: &str = "synod/tables/";

/// The limit on the partitions of all tables and topics together. A backup calls all of them at once.
pub const MAX_PARTITIONS: usize = 16_000;
const _: () = assert!(MAX_PARTITIONS < synod_base::limits::MAX_WAITING_PROPOSALS);

pub(crate) const MAX_REPLICAS: u32 = 7;
const MAX_WEIGHT: u32 = 100;
const MAX_NAME_BYTES: usize = 64;
const MAX_SITES: usize = 1024;
/// The limit on retired groups whose removal some member has not acknowledged.
const MAX_RETIRED: usize = 64 * 1024;

/// All tables and the desired placement of their partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Catalog {
    /// Sorted by name.
    pub tables: Vec<Table>,
    pub ledger: Ledger,
}

/// The cluster-wide part of the catalog.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ledger {
    /// The last ID given to a group or handover. IDs are never reused.
    pub last_number: u32,
    /// The nodes with non-default placement settings.
    pub sites: Vec<Site>,
    /// Groups to delete, kept until every member has acknowledged. No other data is ever deleted.
    pub retired: Vec<GroupId>,
    /// Removed tables whose groups might still serve a router with a stale cache. Their names are reserved.
    pub removed: Vec<Removed>,
}

/// The tombstone of a removed table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Removed {
    pub name: String,
    /// One of its groups.
    pub group: GroupId,
    /// The largest number of members that cannot form a majority in any of its groups.
    pub minority: u32,
}

/// The placement settings of a node, which need not have joined yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Site {
    /// The name of the node.
    pub name: String,
    /// Empty if none was named.
    pub zone: String,
    /// With 0 it takes no replicas.
    pub weight: u32,
    /// The member being drained. A later member with the same name is not affected.
    pub drained: Option<NodeId>,
}

/// An update to a node's placement settings. `None` leaves a field unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SiteChange {
    pub zone: Option<String>,
    pub weight: Option<u32>,
    pub drained: Option<bool>,
}

impl Catalog {
    /// The table of this name.
    pub fn table(&self, name: &str) -> Result<&Table, TableError> {
        Ok(&self.tables[self.index_of(name)?])
    }

    /// The placement settings of a node, or the defaults.
    #[must_use]
    pub fn site(&self, name: &str) -> Site {
        let plain = || Site { name: name.into(), zone: String::new(), weight: 1, drained: None };
        self.ledger.sites.iter().find(|site| site.name == name).cloned().unwrap_or_else(plain)
    }

    /// The members that accept replicas: all that have ever started, unless drained or of weight 0.
    #[must_use]
    pub fn hosts(&self, members: &[Member]) -> Vec<Host> {
        let host = |member: &Member| {
            let (id, Site { name, zone, weight, drained }) = (member.id, self.site(&member.name));
            let takes = !name.is_empty() && weight > 0 && drained != Some(id);
            takes.then_some(Host { id, name, zone, weight })
        };
        let mut hosts: Vec<Host> = members.iter().filter_map(host).collect();
        synod_base::sort::by(&mut hosts, |a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        hosts
    }

    /// The placement request of every partition.
    #[must_use]
    pub fn claims(&self) -> Vec<Claim> {
        self.claims_on(&[])
    }

    /// Like [`Catalog::claims`], with the numbers of replicas that suit the zones of these hosts.
    pub(crate) fn claims_on(&self, hosts: &[Host]) -> Vec<Claim> {
        let all = self.tables.iter().flat_map(|table| {
            let limit = replica_limit(table, hosts);
            table.all_partitions().map(move |partition| Claim {
                group: partition.group,
                replicas: table.wanted_replicas(partition).min(limit),
                nodes: partition.nodes.clone(),
            })
        });
        all.collect()
    }

    /// The partitions whose replicas an operator has assigned.
    pub(crate) fn assigned_groups(&self) -> BTreeSet<GroupId> {
        let topics = self.tables.iter().filter(|table| table.is_topic());
        let partitions = topics.flat_map(|topic| &topic.partitions);
        partitions.filter(|own| own.is_pinned).map(|own| own.group).collect()
    }

    /// Returns these partitions of topics to automatic placement.
    pub(crate) fn unassign(&mut self, is_selected: &dyn Fn(&str, &Partition) -> bool) {
        for topic in self.tables.iter_mut().filter(|table| table.is_topic()) {
            for partition in &mut topic.partitions {
                partition.is_pinned &= !is_selected(&topic.name, partition);
            }
        }
    }

    /// Recomputes the placement. Partitions being bootstrapped stay, because all their initial replicas
    /// must get the same voter list.
    pub fn rebalance(&mut self, members: &[Member]) {
        let hosts = self.hosts(members);
        // Otherwise a partition that has to shrink would not grow again.
        self.unassign(&|_, partition| partition.nodes.len() > hosts.len());
        let mut claims = self.claims_on(&hosts);
        place_around(&hosts, &mut claims, &self.assigned_groups());
        let mut placed: BTreeMap<_, _> = claims.into_iter().map(|c| (c.group, c.nodes)).collect();
        let founded = self.tables.iter_mut().filter(|table| table.is_founded);
        for partition in founded.flat_map(|table| &mut table.partitions) {
            partition.nodes = placed.remove(&partition.group).expect("it has made a claim");
        }
    }

    /// Validates and applies an update to a node's placement settings.
    pub fn change_site(
        &mut self,
        name: &str,
        change: &SiteChange,
        members: &[Member],
    ) -> Result<(), TableError> {
        let mut site = self.site(name);
        site.zone = change.zone.clone().unwrap_or(site.zone);
        site.weight = change.weight.unwrap_or(site.weight);
        if let Some(is_drained) = change.drained {
            let named: Vec<_> = members.iter().filter(|member| member.name == name).collect();
            ensure(named.len() == 1, || {
                format!("expected exactly one member named {name:?}, found {}", named.len())
            })?;
            site.drained = is_drained.then_some(named[0].id);
        }
        ensure((1..=255).contains(&name.len()), || {
            "a node name must be 1 to 255 bytes long".into()
        })?;
        ensure(site.weight <= MAX_WEIGHT, || {
            format!("the weight must be between 0 and {MAX_WEIGHT}")
        })?;
        if !site.zone.is_empty() {
            check_name("zone", &site.zone)?;
        }
        self.ledger.sites.retain(|other| other.name != name);
        if site != self.site(name) {
            self.ledger.sites.push(site);
        }
        let is_few = self.ledger.sites.len() <= MAX_SITES;
        ensure(is_few, || format!("at most {MAX_SITES} nodes can have a zone or a weight"))?;
        ensure(!self.hosts(members).is_empty(), || "no node would be left to store the data".into())
    }

    pub(crate) fn create(
        &mut self,
        name: &str,
        settings: Settings,
        members: &[Member],
    ) -> Result<(), TableError> {
        self.create_beside(name, settings, members, &Load::default())
    }

    /// `others` stands for the cluster's tables that are not in this copy.
    pub(crate) fn create_beside(
        &mut self,
        name: &str,
        settings: Settings,
        members: &[Member],
        others: &Load,
    ) -> Result<(), TableError> {
        check_table_name(name)?;
        let Err(index) = self.tables.binary_search_by(|table| table.name.as_str().cmp(name)) else {
            return Err(TableError::Exists(name.into()));
        };
        self.check_not_removed(name)?;
        let count = match settings.scheme {
            Scheme::Hash(count) | Scheme::Modulo(count) => count,
            Scheme::Slots(count) => {
                ensure(name == REDIS_TABLE || name.starts_with(REDIS_TABLE_PREFIX), || {
                    format!("only the table {REDIS_TABLE} can be partitioned by slots")
                })?;
                count
            }
            Scheme::Range(when) => {
                let is_valid = when.bytes > 0 && when.rate > 0;
                ensure(is_valid, || {
                    "the size and rate thresholds for splitting a range must be at least 1".into()
                })?;
                1
            }
        };
        ensure(count > 0, || "a table must have at least one partition".into())?;
        check_replicas(settings.replicas)?;
        let (name, partitions) = (name.to_owned(), Vec::new());
        let mut table = Table { name, settings, is_founded: false, partitions, handover: None };
        let limit = replica_limit(&table, &self.hosts(members));
        let replicas = table.wanted_replicas(&Partition::default()).min(limit);
        table.partitions = self.new_partitions(count as usize, replicas, members, others)?;
        if table.is_topic() {
            table.settings.scheme = Scheme::Modulo(0);
        }
        self.tables.insert(index, table);
        Ok(())
    }

    /// Fails while a removed table may still serve under this name.
    pub(crate) fn check_not_removed(&self, name: &str) -> Result<(), TableError> {
        if self.ledger.removed.iter().any(|removed| removed.name == name) {
            let why = format!(
                "table {name} was removed, but members that are down have not processed the \
                 removal yet"
            );
            return Err(TableError::Unavailable(why));
        }
        Ok(())
    }

    /// Changes a table's replica count and its own placement. Other tables follow at the next rebalance.
    pub(crate) fn set_replicas(
        &mut self,
        name: &str,
        replicas: u32,
        members: &[Member],
    ) -> Result<(), TableError> {
        check_replicas(replicas)?;
        let index = self.index_of(name)?;
        self.tables[index].settings.replicas = replicas;
        self.unassign(&|table, _| table == name);
        let mut placed = self.clone();
        placed.rebalance(members);
        self.tables[index] = placed.tables.swap_remove(index);
        Ok(())
    }

    /// Raises the number of a topic's partitions.
    pub(crate) fn grow(
        &mut self,
        name: &str,
        count: usize,
        members: &[Member],
        others: &Load,
    ) -> Result<(), TableError> {
        let index = self.index_of(name)?;
        let (table, old) = (&self.tables[index], self.tables[index].partitions.len());
        ensure(count > old, || format!("the topic already has {old} partitions"))?;
        table.check_settled()?;
        let replicas = table.wanted_replicas(&Partition::default());
        let new = self.new_partitions(count - old, replicas, members, others)?;
        self.tables[index].partitions.extend(new);
        self.tables[index].is_founded = false;
        Ok(())
    }

    /// Marks a table as serving, unless it has been replaced or has grown since it was read.
    pub(crate) fn mark_bootstrapped(&mut self, started: &Table) {
        let last_group = |table: &Table| table.partitions.last().map(|last| last.group);
        for table in self.tables.iter_mut().filter(|own| last_group(own) == last_group(started)) {
            table.is_founded = true;
            if table.is_topic() || table.is_queue() {
                table.settings.scheme = Scheme::Modulo(table.partitions.len() as u32);
            }
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Result<(), TableError> {
        let table = self.tables.remove(self.index_of(name)?);
        let fewest = table.all_partitions().map(|partition| partition.nodes.len()).min();
        let (group, minority) = (table.partitions[0].group, fewest.unwrap_or(0) as u32 / 2);
        self.ledger.removed.push(Removed { name: table.original_name().into(), group, minority });
        self.ledger.retired.extend(table.all_partitions().map(|partition| partition.group));
        Ok(())
    }

    /// Starts a split that creates a range beginning at `at`.
    pub(crate) fn split(
        &mut self,
        name: &str,
        at: &Key,
        is_pinned: bool,
        others: &Load,
    ) -> Result<(), TableError> {
        let (index, range) = self.range_to_change(name, at)?;
        let table = &mut self.tables[index];
        if table.partitions[range].from == *at {
            table.partitions[range].is_pinned |= is_pinned;
            return Ok(());
        }
        // Use the source's nodes, where a majority is known to be up. Rebalancing moves it later.
        let Partition { group: giver, nodes, .. } = table.partitions[range].clone();
        let span = Span { from: at.clone(), ..table.span(range) };
        self.check_capacity(1, others)?;
        let group = GroupId(self.next_number());
        let taker = Partition { group, nodes, from: at.clone(), is_pinned };
        let number = u64::from(self.next_number());
        self.tables[index].handover = Some(Handover { number, span, giver, taker });
        Ok(())
    }

    /// Starts merging the range that begins at `at` into its predecessor.
    pub(crate) fn merge(&mut self, name: &str, at: &Key) -> Result<(), TableError> {
        let (index, range) = self.range_to_change(name, at)?;
        let number = u64::from(self.next_number());
        let table = &mut self.tables[index];
        let is_border = table.partitions[range].from == *at;
        ensure(is_border, || format!("no range of table {name} starts at {:?}", at.to_string()))?;
        let (giver, taker) = (table.partitions[range].group, table.partitions[range - 1].clone());
        table.handover = Some(Handover { number, span: table.span(range), giver, taker });
        Ok(())
    }

    pub(crate) fn complete_handover(&mut self, number: u64) {
        let done = self.tables.iter_mut().find_map(|table| table.apply_handover(number));
        self.ledger.retired.extend(done.filter(|done| !done.is_split()).map(|done| done.giver));
    }

    fn range_to_change(&self, name: &str, at: &Key) -> Result<(usize, usize), TableError> {
        let table = self.table(name)?;
        let is_by_range = matches!(table.settings.scheme, Scheme::Range(_));
        ensure(is_by_range, || {
            format!("table {name} is not partitioned by range: its partitions are fixed")
        })?;
        ensure(!table.is_deleted(), || format!("table {} is deleted", table.original_name()))?;
        table.check_settled()?;
        Ok((self.index_of(name)?, table.locate(at)?))
    }

    fn new_partitions(
        &mut self,
        count: usize,
        replicas: usize,
        members: &[Member],
        others: &Load,
    ) -> Result<Vec<Partition>, TableError> {
        let (hosts, mut claims) = (self.hosts(members), self.claims());
        let old = claims.len();
        self.check_capacity(count, others)?;
        if hosts.is_empty() {
            return Err(TableError::Unavailable("no node is available to host replicas".into()));
        }
        for _ in 0..count {
            let group = GroupId(self.next_number());
            claims.push(Claim { group, replicas, nodes: Vec::new() });
        }
        place_beside(&hosts, &mut claims, &self.assigned_groups(), others);
        let new = |Claim { group, nodes, .. }| Partition { group, nodes, ..Partition::default() };
        Ok(claims.drain(old..).map(new).collect())
    }

    fn check_capacity(&self, count: usize, others: &Load) -> Result<(), TableError> {
        let old = others.partitions + self.tables.iter().flat_map(Table::all_partitions).count();
        ensure(old + count <= MAX_PARTITIONS, || {
            format!(
                "the cluster would exceed the limit of {MAX_PARTITIONS} partitions; it already \
                 has {old}"
            )
        })?;
        ensure(self.ledger.retired.len() <= MAX_RETIRED, || {
            "a member that is down has too many pending partition removals; start or remove that \
             member"
                .into()
        })
    }

    /// Starts at 2, because group 1 is the coordination group.
    pub(crate) fn next_number(&mut self) -> u32 {
        self.ledger.last_number = self.ledger.last_number.max(1) + 1;
        self.ledger.last_number
    }

    pub(crate) fn index_of(&self, name: &str) -> Result<usize, TableError> {
        let found = self.tables.binary_search_by(|table| table.name.as_str().cmp(name));
        found.map_err(|_| TableError::NoSuchTable(name.into()))
    }
}

fn check_replicas(count: u32) -> Result<(), TableError> {
    let is_valid = (1..=MAX_REPLICAS).contains(&count);
    ensure(is_valid, || format!("a partition must have 1 to {MAX_REPLICAS} replicas"))
}

/// The broker validates the names of topics.
pub(crate) fn check_table_name(name: &str) -> Result<(), TableError> {
    if is_internal(name) { Ok(()) } else { check_name("table", final_name(name)) }
}

pub(crate) fn check_name(of: &str, name: &str) -> Result<(), TableError> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    ensure(is_plain && (1..=MAX_NAME_BYTES).contains(&name.len()), || {
        format!("a {of} name must be 1 to {MAX_NAME_BYTES} characters from a-z, A-Z, 0-9, - and _")
    })
}

wire!(struct Catalog { tables, ledger });
wire!(struct Ledger { last_number, sites, retired, removed });
wire!(struct Removed { name, group, minority });
wire!(struct Site { name, zone, weight, drained });
wire!(struct SiteChange { zone, weight, drained });

//! One table in the catalog: its settings, its partitions, and which of them has a key.

use synod_base::secret_tables::SECRET_TABLES;
use synod_base::teams::REDIS_TABLE_PREFIX;
use synod_base::{ConsensusProtocol, GroupId, NodeId, wire};
use synod_request::groups::PartitionKind;
use synod_request::rows::{Key, MAX_KEY_BYTES, Span};
use synod_resp::slot;
use xxhash_rust::xxh3::xxh3_64;

use crate::assignment::replicas_for_factor;
use crate::draft::is_draft;
use crate::error::{TableError, ensure};

/// The name of the table that holds the Redis keys of all users without a team.
pub const REDIS_TABLE: &str = "redis";

/// The partitions of a topic form a table with this prefix and its name. No user's table name has a colon.
pub const TOPIC_PREFIX: &str = "topic:";

/// The table whose only partition holds the consumer groups and transactions of all topics.
pub const COORDINATOR_TABLE: &str = "topics:coordinator";

/// The table whose only partition holds the paths of all files.
pub const FILE_INDEX_TABLE: &str = "files:index";

/// The table whose partitions hold the contents of all files.
pub const FILE_CHUNKS_TABLE: &str = "files:chunks";

/// The table of rows with what transactions share: request IDs, records with keys, and finished tasks.
pub const TRANSACTIONS_TABLE: &str = "transactions:state";

/// The partitions of a task queue form a table with this prefix and its name.
pub const QUEUE_PREFIX: &str = "tasks:";

/// A deleted table that is kept has this prefix, its ID, a colon and its former name.
pub(crate) const DELETED_PREFIX: &str = "deleted:";

/// The most partitions of a task queue. An idle worker polls each of them.
pub const MAX_QUEUE_PARTITIONS: u32 = 64;

/// Table settings. Only `replicas` can be changed after creation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    pub scheme: Scheme,
    /// Replicas per partition, limited by the number of nodes. A topic gets one more if this is even.
    pub replicas: u32,
    /// Transactions over several partitions are atomic; else they are refused.
    pub cross_partition: bool,
}

/// A change to how a table is replicated. Start from the default and assign fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct TableChange {
    pub replicas: Option<u32>,
    pub consensus: Option<ConsensusProtocol>,
}

/// How keys map to partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scheme {
    /// This many partitions, by a hash of the key.
    Hash(u32),
    /// This many partitions, by the ID modulo the count. Keys must be IDs.
    Modulo(u32),
    /// Key ranges, starting with a single one.
    Range(Splitting),
    /// This many partitions, by Redis slot. Only for the table `redis`, which holds Redis keys instead of
    /// rows.
    Slots(u32),
}

/// When ranges are split and merged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Splitting {
    /// A range is split above this size.
    pub bytes: u64,
    /// A range is split above this many requests per second.
    pub rate: u64,
    /// Two neighbors are merged after together staying under a quarter of both thresholds for this long.
    pub merge_after_seconds: u64,
}

/// A table's record in the catalog.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Table {
    /// Letters, digits, `-` and `_`.
    pub name: String,
    pub settings: Settings,
    /// Whether all initial partitions are serving. Until then their placement is fixed.
    pub is_founded: bool,
    /// Ordered by partition number, or by first key for ranges.
    pub partitions: Vec<Partition>,
    /// The split or merge that is under way; `partitions` are as before it.
    pub handover: Option<Handover>,
}

/// A part of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Partition {
    pub group: GroupId,
    /// The desired replicas, preferred leader first.
    pub nodes: Vec<NodeId>,
    /// The first key, for a range.
    pub from: Key,
    /// The boundary was set manually and is never merged automatically. In a topic: the replicas were
    /// assigned manually, and are not rebalanced.
    pub is_pinned: bool,
}

/// A transfer of a key range between two partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Handover {
    /// Increases with every handover.
    pub number: u64,
    pub span: Span,
    /// The source partition.
    pub giver: GroupId,
    /// The target: a new partition in a split, the source's predecessor in a merge.
    pub taker: Partition,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { scheme: Scheme::Hash(1), replicas: 3, cross_partition: true }
    }
}

impl From<Scheme> for Settings {
    fn from(scheme: Scheme) -> Self {
        Settings { scheme, ..Settings::default() }
    }
}

impl Default for Splitting {
    fn default() -> Self {
        Splitting { bytes: 64 * 1024 * 1024, rate: 5000, merge_after_seconds: 300 }
    }
}

impl Handover {
    /// True for a split, false for a merge.
    #[must_use]
    pub fn is_split(&self) -> bool {
        self.taker.from == self.span.from
    }
}

impl Table {
    /// The kind that released versions infer from this record, or 0 if it is none of theirs and has no rows.
    /// Replicas are created with the kind that the catalog stores.
    #[must_use]
    pub fn kind(&self) -> PartitionKind {
        match self.name.as_str() {
            TRANSACTIONS_TABLE => PartitionKind::ROWS,
            name if name.starts_with(REDIS_TABLE_PREFIX) => PartitionKind::REDIS,
            name => released_kind(name, self.settings.scheme),
        }
    }

    /// Its first group, which never changes and is never reused.
    #[must_use]
    #[doc(hidden)]
    pub fn id(&self) -> GroupId {
        self.partitions[0].group
    }

    /// Whether it is deleted, and kept under an internal name.
    #[must_use]
    #[doc(hidden)]
    pub fn is_deleted(&self) -> bool {
        self.name.starts_with(DELETED_PREFIX)
    }

    /// Its name, or the one before its deletion.
    pub(crate) fn original_name(&self) -> &str {
        original_name(&self.name)
    }

    /// Whether it holds a topic, even a deleted one.
    pub(crate) fn is_topic(&self) -> bool {
        self.original_name().starts_with(TOPIC_PREFIX)
    }

    pub(crate) fn is_queue(&self) -> bool {
        self.name.starts_with(QUEUE_PREFIX)
    }

    /// The name of the topic that it holds.
    #[must_use]
    pub fn topic_name(&self) -> Option<&str> {
        self.name.strip_prefix(TOPIC_PREFIX)
    }

    /// Whether it holds a topic, or the topics' coordinator.
    #[must_use]
    pub fn belongs_to_topics(&self) -> bool {
        self.topic_name().is_some() || self.name == COORDINATOR_TABLE
    }

    /// Whether it is a draft or belongs to a service such as topics or files, and so is not listed.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name) || is_draft(&self.name)
    }

    /// Whether it holds Synod's own data, such as access keys, and is no topic.
    pub(crate) fn is_system(&self) -> bool {
        let name = self.original_name();
        (is_internal(name) && !self.is_topic()) || SECRET_TABLES.contains(&name)
    }

    /// How many of its partitions have started serving. A topic can grow, so its scheme records that number.
    #[must_use]
    pub fn started_count(&self) -> usize {
        match self.settings.scheme {
            _ if self.is_founded => self.partitions.len(),
            Scheme::Modulo(count) if self.is_topic() => count as usize,
            // A queue that is growing. That of a new one is already its number of partitions.
            Scheme::Modulo(count)
                if self.is_queue() && (count as usize) < self.partitions.len() =>
            {
                count as usize
            }
            _ => 0,
        }
    }

    /// How many replicas a partition has if there are enough nodes.
    #[must_use]
    #[doc(hidden)]
    pub fn wanted_replicas(&self, partition: &Partition) -> usize {
        match self.is_topic() {
            true if partition.is_pinned => replicas_for_factor(partition.nodes.len()),
            true => replicas_for_factor(self.settings.replicas as usize),
            false => self.settings.replicas as usize,
        }
    }

    /// The index of the partition that owns this key.
    pub fn locate(&self, key: &Key) -> Result<usize, TableError> {
        ensure(key.is_well_formed() && key.stored().len() <= 1 + MAX_KEY_BYTES, || {
            format!("a key must be a numeric ID or a string of 1 to {MAX_KEY_BYTES} bytes")
        })?;
        let number = match self.settings.scheme {
            Scheme::Range(_) => return Ok(self.range_of(key)),
            Scheme::Slots(_) => return Err(TableError::no_rows()),
            Scheme::Hash(_) => hash_of(key),
            Scheme::Modulo(count) => key.id().ok_or_else(|| {
                let (name, key) = (&self.name, key.to_string());
                TableError::Invalid(format!(
                    "table {name} is partitioned by id % {count}, but {key:?} is not a numeric ID"
                ))
            })?,
        };
        Ok((number % self.partitions.len() as u64) as usize)
    }

    /// The slot and partition index of a Redis key. `None` unless this is the Redis table.
    #[must_use]
    pub fn locate_slot(&self, key: &[u8]) -> Option<(u32, usize)> {
        let Scheme::Slots(count) = self.settings.scheme else { return None };
        Some((slot::of_key(key), slot::partition_of(key, count) as usize))
    }

    pub(crate) fn range_of(&self, key: &Key) -> usize {
        self.partitions.partition_point(|partition| partition.from <= *key).saturating_sub(1)
    }

    /// The keys of the range with this index.
    #[must_use]
    pub fn span(&self, index: usize) -> Span {
        let to = self.partitions.get(index + 1).map(|next| next.from.clone());
        Span { from: self.partitions[index].from.clone(), to }
    }

    /// Its partitions, and the one that a split is making.
    pub fn all_partitions(&self) -> impl Iterator<Item = &Partition> {
        let split = self.handover.iter().filter(|handover| handover.is_split());
        self.partitions.iter().chain(split.map(|handover| &handover.taker))
    }

    /// Whether nothing is under way that would change its partitions.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.is_founded && self.handover.is_none()
    }

    pub(crate) fn check_settled(&self) -> Result<(), TableError> {
        let busy = || format!("table {} is being created, split or merged", self.name);
        if self.is_settled() { Ok(()) } else { Err(TableError::Unavailable(busy())) }
    }

    /// Updates the partitions once the target of this handover is serving.
    pub(crate) fn apply_handover(&mut self, number: u64) -> Option<Handover> {
        let handover = self.handover.take_if(|handover| handover.number == number)?;
        let giver = self.range_of(&handover.span.from);
        match handover.is_split() {
            true => self.partitions.insert(giver + 1, handover.taker.clone()),
            false => drop(self.partitions.remove(giver)),
        }
        Some(handover)
    }
}

pub(crate) fn original_name(name: &str) -> &str {
    name.strip_prefix(DELETED_PREFIX)
        .and_then(|rest| rest.split_once(':'))
        .map_or(name, |own| own.1)
}

pub(crate) fn queue_table(queue: &str) -> String {
    format!("{QUEUE_PREFIX}{queue}")
}

pub(crate) fn is_internal(name: &str) -> bool {
    name.contains(':')
}

/// The rule of the versions that stored no kinds. A new kind is not added here.
pub(crate) fn released_kind(name: &str, scheme: Scheme) -> PartitionKind {
    match name {
        COORDINATOR_TABLE => PartitionKind::TOPIC_COORDINATOR,
        FILE_INDEX_TABLE => PartitionKind::FILE_INDEX,
        FILE_CHUNKS_TABLE => PartitionKind::FILE_CHUNKS,
        _ if name.starts_with(TOPIC_PREFIX) => PartitionKind::TOPIC,
        _ if is_internal(name) => UNKNOWN_KIND,
        _ if matches!(scheme, Scheme::Slots(_)) => PartitionKind::REDIS,
        _ => PartitionKind::ROWS,
    }
}

pub(crate) const UNKNOWN_KIND: PartitionKind = PartitionKind(0);

/// XXH3 of the stored key. If a text key has a non-empty tag between `{` and the next `}`, only the tag is
/// hashed, so `7`, `{7}.orders` and `cart{7}` share a partition.
#[must_use]
pub fn hash_of(key: &Key) -> u64 {
    let tag = key.text().and_then(|text| text.split_once('{')?.1.split_once('}'));
    match tag.filter(|(tag, _)| !tag.is_empty()) {
        Some((tag, _)) => xxh3_64(Key::from(tag).stored()),
        None => xxh3_64(key.stored()),
    }
}

wire!(struct Settings { scheme, replicas, cross_partition });
wire!(struct TableChange { replicas, consensus });
wire!(enum Scheme {
    0 => Hash(count), 1 => Modulo(count), 2 => Range(splitting), 3 => Slots(count),
});
wire!(struct Splitting { bytes, rate, merge_after_seconds });
wire!(struct Table { name, settings, is_founded, partitions, handover });
wire!(struct Partition { group, nodes, from, is_pinned });
wire!(struct Handover { number, span, giver, taker });

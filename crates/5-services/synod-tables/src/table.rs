//! One table in the catalog: its settings, its partitions, and which of them has a key.

use synod_base::{GroupId, NodeId, wire};
use synod_request::rows::{Key, MAX_KEY_BYTES, Span};
use synod_resp::slot;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{TableError, demand};

/// The one that Redis's clients use.
pub const REDIS_TABLE: &str = "redis";

/// Chosen when a table is made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// Which partition has which keys.
    pub scheme: Scheme,
    /// Of each partition, as far as there are nodes.
    pub replicas: u32,
    /// Transactions over several partitions are atomic; else they are refused.
    pub cross_partition: bool,
}

/// Which partition has which keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scheme {
    /// So many, by [`hash_of`] the key.
    Hash(u32),
    /// So many, by the id modulo that number. Keys must be ids.
    Modulo(u32),
    /// Ranges of keys: one at first.
    Range(Splitting),
    /// So many, by Redis's slots. It is the table [`REDIS_TABLE`], and has Redis's keys instead of rows.
    Slots(u32),
}

/// When ranges are split and merged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Splitting {
    /// One is split above so many bytes.
    pub bytes: u64,
    /// And above so many requests a second.
    pub rate: u64,
    /// Two are merged when together they were under a quarter of both for so long.
    pub merge_after_seconds: u64,
}

/// A table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Table {
    /// Letters, digits, `-` and `_`.
    pub name: String,
    /// As it was made.
    pub settings: Settings,
    /// All its first partitions serve. Until then their nodes do not change.
    pub is_founded: bool,
    /// By their number, or by their first key.
    pub partitions: Vec<Partition>,
    /// The split or merge that is under way; `partitions` are as before it.
    pub handover: Option<Handover>,
}

/// A part of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Partition {
    /// Its group.
    pub group: GroupId,
    /// Where it belongs; the first is to lead.
    pub nodes: Vec<NodeId>,
    /// Of a range: where it begins.
    pub from: Key,
    /// That border was set by hand, and is taken away only so.
    pub is_pinned: bool,
}

/// Keys on their way from one partition to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Handover {
    /// Ascends.
    pub number: u64,
    /// Which keys.
    pub span: Span,
    /// Who has them.
    pub giver: GroupId,
    /// Who gets them: a new partition in a split, the one before the giver in a merge.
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
    /// Else it is a merge.
    #[must_use]
    pub fn is_split(&self) -> bool {
        self.taker.from == self.span.from
    }
}

impl Table {
    /// The place in `partitions` of the one that has this key.
    pub fn locate(&self, key: &Key) -> Result<usize, TableError> {
        demand(key.is_well_formed() && key.stored().len() <= 1 + MAX_KEY_BYTES, || {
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

    /// The slot of a key of Redis, and the place of its partition, if this is their table.
    #[must_use]
    pub fn locate_slot(&self, key: &[u8]) -> Option<(u32, usize)> {
        let Scheme::Slots(count) = self.settings.scheme else { return None };
        Some((slot::of_key(key), slot::place_of(key, count) as usize))
    }

    pub(crate) fn range_of(&self, key: &Key) -> usize {
        self.partitions.partition_point(|partition| partition.from <= *key).saturating_sub(1)
    }

    /// The keys of the range at this place.
    #[must_use]
    pub fn span(&self, place: usize) -> Span {
        let to = self.partitions.get(place + 1).map(|next| next.from.clone());
        Span { from: self.partitions[place].from.clone(), to }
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

    /// The taker of this handover serves.
    pub(crate) fn switch(&mut self, number: u64) -> Option<Handover> {
        let handover = self.handover.take_if(|handover| handover.number == number)?;
        let giver = self.range_of(&handover.span.from);
        match handover.is_split() {
            true => self.partitions.insert(giver + 1, handover.taker.clone()),
            false => drop(self.partitions.remove(giver)),
        }
        Some(handover)
    }
}

/// XXH3 of a key as it is stored. Of a text with something between `{` and the next `}` only that counts, so
/// `7`, `{7}.orders` and `cart{7}` lie together.
#[must_use]
pub fn hash_of(key: &Key) -> u64 {
    let tag = key.text().and_then(|text| text.split_once('{')?.1.split_once('}'));
    match tag.filter(|(tag, _)| !tag.is_empty()) {
        Some((tag, _)) => xxh3_64(Key::from(tag).stored()),
        None => xxh3_64(key.stored()),
    }
}

wire!(struct Settings { scheme, replicas, cross_partition });
wire!(enum Scheme {
    0 => Hash(count), 1 => Modulo(count), 2 => Range(splitting), 3 => Slots(count),
});
wire!(struct Splitting { bytes, rate, merge_after_seconds });
wire!(struct Table { name, settings, is_founded, partitions, handover });
wire!(struct Partition { group, nodes, from, is_pinned });
wire!(struct Handover { number, span, giver, taker });

//! The checker of consumer groups. Each commit has a unique offset, which is also its logical start time.
//!
//! - `group-owner`: a partition has two owners in one generation, or with KIP-848 at one time; or a member
//!   commits in a generation that has ended.
//! - `group-offset`: a committed offset is lost, or one is read that was refused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use synod_kafka_wire::ErrorCode;

use super::super::checker::TableChecker;

/// A group, and the index of a partition.
type Place = (&'static str, i32);

#[derive(Clone, Debug, Default)]
pub(super) struct GroupHistory {
    /// By generation and partition. KIP-848 has no generation.
    owners: BTreeMap<(Option<i32>, i32), String>,
    /// With KIP-848, all partitions have had an owner at some moment after healing.
    pub was_fully_assigned: bool,
    /// In the mixed group, by partition and logical start time: the owner, and its last confirmed time.
    periods: BTreeMap<(i32, u64), (String, u64)>,
    owned_after_healing: BTreeSet<i32>,
    /// The last logical time at which each commit can take effect. Refused commits are removed.
    deadlines: BTreeMap<(Place, i64), i64>,
    acknowledged: BTreeMap<Place, i64>,
    read: BTreeSet<i64>,
}

impl GroupHistory {
    pub fn last_generation(&self) -> Option<i32> {
        self.owners.last_key_value()?.0.0
    }

    /// The latest acknowledged commit, or -1.
    pub fn acknowledged(&self, place: Place) -> i64 {
        *self.acknowledged.get(&place).unwrap_or(&-1)
    }
}

impl TableChecker {
    /// Without a generation, the member gives up its other partitions.
    pub(super) fn on_assigned(&mut self, generation: Option<i32>, member: &str, owned: &[i32]) {
        self.topics.groups.owners.retain(|key, owner| key.0.is_some() || owner != member);
        for index in owned {
            let other = self.topics.groups.owners.insert((generation, *index), member.into());
            self.require(other.as_ref().is_none_or(|other| other == member), "group-owner", || {
                format!("{member} and {other:?} own partition {index} in generation {generation:?}")
            });
        }
        let (count, groups) = (self.topics.event_partitions(), &mut self.topics.groups);
        groups.was_fully_assigned |=
            self.is_healed && (0..count).all(|index| groups.owners.contains_key(&(None, index)));
    }

    /// A member of the mixed group has owned a partition during these logical times.
    pub(super) fn on_owned(&mut self, member: &str, index: i32, period: Range<u64>) {
        let groups = &mut self.topics.groups;
        groups.periods.insert((index, period.start), (member.into(), period.end));
        groups.owned_after_healing.extend(self.is_healed.then_some(index));
        let mut earlier = groups.periods.range((index, 0)..(index, period.end)).map(|own| own.1);
        let other = earlier.find(|(other, end)| other != member && *end > period.start).cloned();
        self.require(other.is_none(), "group-owner", || {
            format!("{member} and {other:?} own partition {index} of the mixed group in {period:?}")
        });
    }

    pub(super) fn has_mixed_group_recovered(&self) -> bool {
        self.topics.groups.owned_after_healing.len() >= self.topics.event_partitions() as usize
    }

    /// Returns the offset to commit.
    pub(super) fn begin_commit(&mut self, place: Place) -> i64 {
        let offset = self.number() as i64;
        self.topics.groups.deadlines.insert((place, offset), i64::MAX);
        offset
    }

    pub(super) fn end_commit(&mut self, place: Place, offset: i64, code: ErrorCode) {
        let (now, groups) = (self.number() as i64, &mut self.topics.groups);
        if code == ErrorCode::NONE {
            groups.deadlines.insert((place, offset), now);
            groups.acknowledged.insert(place, groups.acknowledged(place).max(offset));
            self.count("offset_commits");
        } else if !code.is_retriable() {
            groups.deadlines.remove(&(place, offset));
            let was_read = groups.read.contains(&offset);
            self.require(!was_read, "group-offset", || format!("{offset} was read, but {code}"));
            self.count("refused_commits");
        }
    }

    /// `before` had been acknowledged when the read began.
    pub(super) fn on_offset_read(&mut self, place: Place, before: i64, offset: i64) {
        self.topics.groups.read.insert(offset);
        let is_current =
            offset == before || self.topics.groups.deadlines.get(&(place, offset)) > Some(&before);
        self.require(is_current, "group-offset", || {
            format!("{place:?} has {offset}, not {before}")
        });
    }
}

//! [`KeyHistory`]: all writes to one key, and what the key shows when some of them are uncancelled.

use std::collections::BTreeMap;

use synod_resp::sites::SiteId;

/// A set of writes to one key: one bit for each index in its history.
pub type Writes = u128;

/// The writes of all sites, in the order in which they were executed.
#[derive(Default, Debug)]
pub struct KeyHistory {
    pub writes: Vec<Write>,
    /// Writes whose tombstone may have been dropped before some link was created.
    pub forgettable: Writes,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Write {
    pub site: SiteId,
    pub time_ms: u64,
    pub element: Element,
    pub operation: Operation,
}

/// A string has the single member 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Element {
    Member(Type, u8),
    Deadline,
}

/// In order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Type {
    String,
    Hash,
    Set,
    SortedSet,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    Assign(Value),
    Increment(i64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Value {
    Number(i64),
    /// Stands for a value that is not a number.
    Text(i64),
}

/// The deadline of a key that does not expire.
pub const NEVER: i64 = i64::MAX;

/// What a write assigns to the deadline of a key that has none, not even [`NEVER`].
pub const UNSET: i64 = -1;

/// A key as clients see it.
#[derive(Debug)]
pub struct Visible {
    pub kind: Type,
    pub members: BTreeMap<u8, Value>,
    pub deadline_ms: i64,
    pub is_deadline_assigned: bool,
}

impl KeyHistory {
    pub fn select(&self, wanted: impl Fn(Element) -> bool) -> Writes {
        self.filter(|write| wanted(write.element))
    }

    pub fn iter(&self, set: Writes) -> impl Iterator<Item = &Write> {
        indexes(set).map(|index| &self.writes[index])
    }

    pub fn visible(&self, uncancelled: Writes, now_ms: u64) -> Option<Visible> {
        let members = || {
            self.iter(uncancelled).filter_map(|write| match write.element {
                Element::Member(kind, member) => Some((kind, member)),
                Element::Deadline => None,
            })
        };
        let (kind, _) = members().min()?;
        let deadline_ms = self.deadline_ms(uncancelled);
        let members = members().filter(|member| member.0 == kind);
        let value = |(_, member)| (member, self.value(uncancelled, Element::Member(kind, member)));
        let members = members.map(value).collect();
        let is_deadline_assigned =
            self.iter(uncancelled).any(|write| write.deadline_ms() == Some(deadline_ms));
        let key = Visible { kind, members, deadline_ms, is_deadline_assigned };
        (now_ms as i64 <= deadline_ms).then_some(key)
    }

    pub fn deadline_ms(&self, uncancelled: Writes) -> i64 {
        let latest = self.iter(uncancelled).filter_map(Write::deadline_ms).max().unwrap_or(NEVER);
        let mut unset = self
            .iter(uncancelled)
            .filter(|write| write.element == Element::Deadline && write.deadline_ms().is_none());
        if unset.any(|write| write.time_ms as i64 > latest) { NEVER } else { latest }
    }

    pub fn written_by(&self, site: SiteId) -> Writes {
        self.filter(|write| write.site == site)
    }

    /// The increments and scores among these writes.
    pub fn amounts(&self, writes: Writes) -> Writes {
        let is_amount = |write: &Write| {
            matches!(write.operation, Operation::Increment(_))
                || matches!(write.element, Element::Member(Type::SortedSet, _))
        };
        writes & self.filter(is_amount)
    }

    fn filter(&self, wanted: impl Fn(&Write) -> bool) -> Writes {
        let found = self.writes.iter().enumerate().filter(|(_, write)| wanted(write));
        found.fold(0, |set, (index, _)| set | 1 << index)
    }

    fn value(&self, uncancelled: Writes, element: Element) -> Value {
        let (mut latest, mut value, mut sum) = ((0, 0), Value::Number(0), 0);
        for write in self.iter(uncancelled).filter(|write| write.element == element) {
            match write.operation {
                Operation::Increment(amount) => sum += amount,
                Operation::Assign(assigned) if (write.time_ms, write.site) > latest => {
                    (latest, value) = ((write.time_ms, write.site), assigned);
                }
                Operation::Assign(_) => {}
            }
        }
        if let Value::Number(number) = value { Value::Number(number + sum) } else { value }
    }
}

impl Write {
    pub fn deadline_ms(&self) -> Option<i64> {
        match (self.element, self.operation) {
            (Element::Deadline, Operation::Assign(Value::Number(at_ms))) if at_ms != UNSET => {
                Some(at_ms)
            }
            _ => None,
        }
    }
}

fn indexes(mut set: Writes) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let index = set.trailing_zeros() as usize;
        set &= set.checked_sub(1)?;
        Some(index)
    })
}

//! The planner's instructions to the merger.

use std::fmt;

use super::Value;
use crate::syntax::Operator;

/// How to combine the rows of several queries. A [`Merger`](crate::Merger) carries it out.
#[derive(Clone, Debug, Default)]
pub struct Merge {
    /// The columns at the end that the client does not get.
    pub(crate) hidden_count: usize,
    /// The order in which each shard sends its rows.
    pub(crate) order: Vec<SortKey>,
    /// Keeps one of the rows that are equal in `order`.
    pub(crate) is_distinct: bool,
    pub(crate) grouping: Option<Box<Grouping>>,
    pub(crate) offset: u64,
    pub(crate) limit: Option<u64>,
    /// The result is the number of rows, in a column of this name.
    pub(crate) count_as: Option<Vec<u8>>,
}

/// A column of the shards' results. Hidden ones are counted apart, since `*` has an unknown width.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Slot {
    Visible(usize),
    Hidden(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SortKey {
    pub value: Slot,
    /// Used if the value turns out to be a string.
    pub weight: Option<(Slot, Padding)>,
    pub is_descending: bool,
}

/// The weight with which the shorter of two strings is extended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Padding {
    Known(&'static [u8]),
    Column(Slot),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Grouping {
    /// How many keys of the order identify a group. The rest are the arguments of `DISTINCT` aggregates.
    pub key_count: usize,
    pub totals: Vec<Total>,
    /// Each selects the part that sorts first, not counting NULL.
    pub extremes: Vec<SortKey>,
    pub outputs: Vec<Formula>,
    pub having: Option<Formula>,
    /// Each with whether it is descending. Empty if the groups arrive in the right order.
    pub sort: Vec<(Formula, bool)>,
}

/// A column that is added up over the parts of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Total {
    pub slot: Slot,
    pub is_count: bool,
    /// Parts that are equal in the whole order count once.
    pub is_distinct: bool,
}

/// One of the shards' rows for a group.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    First,
    Extreme(usize),
}

/// A value of a merged group.
#[derive(Clone, Debug)]
pub(crate) enum Formula {
    Constant(Value),
    Cell(Part, Slot),
    Key(Part, SortKey),
    Total(usize),
    /// `Divide` has `div_precision_increment` as a third operand.
    Apply(Operator, Vec<Formula>),
    /// The value, rounded to its declared scale.
    Rounded(Box<Formula>),
    /// A comparison on MariaDB, which first rounds exact operands to their declared scales.
    RoundedComparison(Operator, Vec<Formula>),
    /// A `ROUND` that gives an exact value no more decimals than its declared scale. MySQL always rounds
    /// like this, and MariaDB does if the number of decimals is not a constant.
    RoundWithinScale(Vec<Formula>),
}

/// As in `ORDER BY`.
impl fmt::Display for Slot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Slot::Visible(position) => write!(out, "{}", position + 1),
            Slot::Hidden(position) => write!(out, "_synod_{position}"),
        }
    }
}

impl fmt::Display for Merge {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grouping = self.grouping.as_ref();
        let steps = [
            (self.order.is_empty() && grouping.is_none(), "concatenates the rows"),
            (!self.order.is_empty(), "merges the sorted rows"),
            (self.is_distinct, "removes duplicates"),
            (grouping.is_some(), "combines the aggregates"),
            (grouping.is_some_and(|grouping| grouping.having.is_some()), "applies HAVING"),
            (
                grouping.is_some_and(|grouping| !grouping.sort.is_empty()),
                "sorts the groups in memory",
            ),
            (self.limit.is_some(), "applies LIMIT"),
            (self.count_as.is_some(), "counts the rows"),
        ];
        let taken = steps.into_iter().filter_map(|(is_taken, step)| is_taken.then_some(step));
        out.write_str(&taken.collect::<Vec<_>>().join(", "))
    }
}

//! The input of `lag` rules, which the host measures.

/// How far one consumer group is behind in one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerLag {
    pub group: String,
    pub topic: String,
    /// The sum over the partitions that have a committed offset.
    pub records: u64,
    /// A partition is unavailable, so `records` is a lower bound.
    pub is_partial: bool,
}

//! A transaction on rows, a page of a scan, and the limits of both.

use bytes::Bytes;
use synod_base::wire;

use super::Key;
use super::spans::is_span_condition;

/// Longest text of a key, in bytes.
pub const MAX_KEY_BYTES: usize = 256;
/// Longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1024 * 1024;
/// Conditions, reads and writes of one transaction together.
pub const MAX_TXN_STEPS: usize = 1000;
/// Keys and values that one transaction brings, in bytes; it may read as many.
pub const MAX_TXN_BYTES: usize = 3 * 1024 * 1024;
/// Rows of one page.
pub const MAX_PAGE_ROWS: usize = 1000;
/// A page ends with the row that reaches this size.
pub const PAGE_BYTES: usize = 1024 * 1024;

/// Atomically reads rows and then, if all conditions hold, writes rows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Txn {
    pub conditions: Vec<(Key, Expect)>,
    /// Whose values are wanted, as they were before the writes.
    pub reads: Vec<Key>,
    /// In order; `None` deletes.
    pub writes: Vec<(Key, Option<Bytes>)>,
}

/// A condition on a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expect {
    Absent,
    Present,
    Value(Bytes),
}

/// What a transaction has found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TxnResult {
    /// All conditions held, so the writes were made.
    pub succeeded: bool,
    /// One for each read.
    pub values: Vec<Option<Bytes>>,
}

/// Rows in the order of their keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page {
    pub rows: Vec<(Key, Bytes)>,
    /// Where the scan goes on; `None` at its end.
    pub next: Option<Key>,
}

impl Txn {
    /// Adds a condition.
    #[must_use]
    pub fn when(mut self, key: impl Into<Key>, expect: Expect) -> Self {
        self.conditions.push((key.into(), expect));
        self
    }

    /// Adds a read.
    #[must_use]
    pub fn get(mut self, key: impl Into<Key>) -> Self {
        self.reads.push(key.into());
        self
    }

    /// Adds a write.
    #[must_use]
    pub fn put(mut self, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        self.writes.push((key.into(), Some(value.into())));
        self
    }

    /// Adds a deletion.
    #[must_use]
    pub fn delete(mut self, key: impl Into<Key>) -> Self {
        self.writes.push((key.into(), None));
        self
    }

    /// Every key that it names, some perhaps more than once.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        let conditions =
            self.conditions.iter().map(|(key, _)| key).filter(|key| !is_span_condition(key));
        let others = self.reads.iter().chain(self.writes.iter().map(|(key, _)| key));
        conditions.chain(others.filter(|key| !key.is_deadline()))
    }

    /// The values in its conditions and writes.
    pub fn values(&self) -> impl Iterator<Item = &Bytes> {
        let expected = self.conditions.iter().filter_map(|(_, expect)| match expect {
            Expect::Value(value) => Some(value),
            Expect::Absent | Expect::Present => None,
        });
        expected.chain(self.writes.iter().filter_map(|(_, value)| value.as_ref()))
    }
}

impl Expect {
    /// Evaluates the condition. `None` is an absent row.
    #[must_use]
    pub fn holds(&self, value: Option<&Bytes>) -> bool {
        match self {
            Expect::Absent => value.is_none(),
            Expect::Present => value.is_some(),
            Expect::Value(expected) => value == Some(expected),
        }
    }
}

wire!(struct Txn { conditions, reads, writes });
wire!(enum Expect { 0 => Absent, 1 => Present, 2 => Value(value) });
wire!(struct TxnResult { succeeded, values });
wire!(struct Page { rows, next });

//! How deadlines of rows, and the time to compare them with, reach a partition. Since format 5.
//!
//! A deadline follows its row among the writes of a transaction or the rows of a handover, under a key that
//! no row can have. Its value is the cluster time in milliseconds since 1970.
//!
//! Since format 6, a transaction can read that key after its row. An empty value for it, in a `Part` and
//! right after the row's write, keeps the deadline that the row had.

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};

use super::{Command, Key, Query, Txn};

/// A command or query with the cluster time of its sender. Without a time, it has their own encoding.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Timed<T> {
    /// 0 if there is none.
    pub time_ms: u64,
    pub request: T,
}

/// A row's value with its deadline. Each value in the page of a `ScanWithDeadlines` is one, encoded.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ExpiringValue {
    /// In milliseconds since 1970. `None` if the row does not expire.
    pub deadline_ms: Option<u64>,
    pub value: Bytes,
}

wire!(struct ExpiringValue { deadline_ms, value });

impl ExpiringValue {
    /// The struct cannot be built outside this crate otherwise.
    #[must_use]
    #[doc(hidden)]
    pub fn new(value: Bytes, deadline_ms: Option<u64>) -> Self {
        ExpiringValue { deadline_ms, value }
    }
}

impl<T: Wire> Timed<T> {
    /// Encodes a borrowed request.
    pub fn encode(time_ms: u64, request: &T) -> Bytes {
        let mut out = Encoder::with_capacity(64);
        put(time_ms, request, &mut out);
        out.into_bytes()
    }
}

impl<T: Wire> Wire for Timed<T> {
    fn put(&self, out: &mut Encoder) {
        put(self.time_ms, &self.request, out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut time_ms = 0;
        if input.clone().u8("request")? == TIME_TAG {
            input.u8("request")?;
            time_ms = input.var("time")?;
        }
        Ok(Timed { time_ms, request: T::take(input)? })
    }
}

fn put(time_ms: u64, request: &impl Wire, out: &mut Encoder) {
    if time_ms > 0 {
        out.u8(TIME_TAG).var(time_ms);
    }
    request.put(out);
}

impl Command {
    /// The rows that it evaluates.
    #[must_use]
    pub fn txn(&self) -> Option<&Txn> {
        match self {
            Command::Txn(part) | Command::Begin { part, .. } | Command::Prepare { part, .. } => {
                Some(part)
            }
            Command::PreparePart { part, .. } => Some(&part.txn),
            Command::CommitPart(last) => Some(&last.part.txn),
            _ => None,
        }
    }

    /// Whether its effect may depend on which rows have expired.
    #[must_use]
    pub fn needs_time(&self) -> bool {
        self.txn().is_some()
            || matches!(
                self,
                Command::Decide { .. }
                    | Command::CommitAll(_)
                    | Command::InLine(_)
                    | Command::Dismiss { .. }
            )
    }
}

impl Query {
    /// Whether a client sees the rows of its answer.
    #[must_use]
    pub fn needs_time(&self) -> bool {
        matches!(
            self,
            Query::Txn(_)
                | Query::Scan { .. }
                | Query::ScanReverse { .. }
                | Query::ScanWithDeadlines { .. }
                | Query::ScanIndex(_)
        )
    }
}

#[doc(hidden)]
impl Key {
    /// The write that gives this row a deadline.
    #[must_use]
    pub fn deadline_write(&self, deadline_ms: u64) -> (Key, Option<Bytes>) {
        (self.deadline_key(), Some(deadline_ms.to_bytes()))
    }

    /// The key of this row's deadline.
    #[must_use]
    pub fn deadline_key(&self) -> Key {
        Key::from_stored(&[&[DEADLINE_PREFIX][..], &self.stored()[..]].concat())
    }

    /// The row whose deadline has this key.
    #[must_use]
    pub fn row_of_deadline(&self) -> Option<Key> {
        self.stored().strip_prefix(&[DEADLINE_PREFIX]).map(Key::from_stored)
    }

    /// Whether it is the key of a deadline, and not of a row.
    #[must_use]
    pub fn is_deadline(&self) -> bool {
        self.stored().first() == Some(&DEADLINE_PREFIX)
    }
}

const DEADLINE_PREFIX: u8 = b'x';
/// No command or query has this tag.
const TIME_TAG: u8 = 63;

//! A condition on which rows a span has, so that a transaction that has scanned sees no phantoms. Since
//! format 6.
//!
//! It stands among the conditions of a [`Txn`], under a key that no row can have.

use synod_base::{Wire, wire};

use super::{Expect, Key, Span, Txn};

/// Holds if a partition has exactly these rows in the span.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SpanRows {
    pub span: Span,
    /// In ascending order.
    pub keys: Vec<Key>,
}

wire!(struct SpanRows { span, keys });

impl SpanRows {
    /// Its form in a transaction.
    #[must_use]
    pub fn to_condition(&self) -> (Key, Expect) {
        (Key::from_stored(CONDITION_KEY), Expect::Value(self.to_bytes()))
    }

    /// `None` for a condition on a row.
    #[must_use]
    pub fn of_condition(key: &Key, expect: &Expect) -> Option<Self> {
        match expect {
            Expect::Value(encoded) if is_span_condition(key) => {
                SpanRows::from_bytes(encoded.clone()).ok()
            }
            _ => None,
        }
    }
}

impl Txn {
    /// Its conditions on spans.
    #[doc(hidden)]
    pub fn span_conditions(&self) -> impl Iterator<Item = SpanRows> {
        self.conditions.iter().filter_map(|(key, expect)| SpanRows::of_condition(key, expect))
    }
}

pub(super) fn is_span_condition(key: &Key) -> bool {
    key.stored() == CONDITION_KEY
}

const CONDITION_KEY: &[u8] = b"s";

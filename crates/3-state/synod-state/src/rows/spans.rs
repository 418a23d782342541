//! Evaluates conditions on which rows a span has. While a part is prepared, `prepared.rs` locks its spans.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use synod_request::rows::{Answer, Key, SpanRows, Txn};
use synod_storage::engine::{EngineError, Space, WriteBatch};

use super::Rows;

impl Rows {
    /// The refusal, unless this partition serves all of the span and no row in it is locked.
    pub(super) fn refuse_span(&self, SpanRows { span, .. }: &SpanRows) -> Option<Answer> {
        if self.header.span.as_ref().is_none_or(|served| served.intersect(span) != *span) {
            return Some(Answer::Moved);
        }
        self.prepared.first_lock_in(span).map(|(_, holder)| Answer::Locked(holder))
    }

    pub(super) fn has_exactly(&self, expected: &SpanRows) -> Result<bool, EngineError> {
        Ok(self.keys_to_compare(expected)? == expected.keys)
    }

    /// Returns false if it has found any, because more may lie behind them.
    pub(super) fn delete_expired_in_spans(
        &mut self,
        txn: &Txn,
        batch: &mut WriteBatch,
    ) -> Result<bool, EngineError> {
        for expected in txn.span_conditions() {
            let expired = self.expired_among(&mut self.keys_to_compare(&expected)?.iter())?;
            if !expired.is_empty() {
                self.delete_expired(&mut expired.iter(), batch)?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The first keys of the span, written or not: at most one more than are expected.
    fn keys_to_compare(&self, SpanRows { span, keys }: &SpanRows) -> Result<Vec<Key>, EngineError> {
        let (limit, mut found) = (keys.len() + 1, BTreeSet::new());
        let to = span.to.as_ref().map(|to| &to.stored()[..]);
        self.engine.scan_keys(Space::Data, span.from.stored(), to, &mut |key| {
            found.extend(
                Some(Key::from_stored(key)).filter(|key| !self.unwritten.contains_key(key)),
            );
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let fresh =
            self.unwritten.iter().filter(|(key, value)| value.is_some() && span.contains(key));
        found.extend(fresh.map(|(key, _)| key.clone()));
        Ok(found.into_iter().take(limit).collect())
    }
}

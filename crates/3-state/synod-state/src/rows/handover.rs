//! Transfers a span of keys to a new partition (split) or to a neighbor (merge).
//!
//! The source keeps serving while its rows are copied, and journals the keys that change. Once it is
//! sealed, the rest of the journal forms the last chunk, after which the target serves. No key is ever
//! served by both. The target holds the cursor and accepts only the chunk that starts there, so concurrent
//! or delayed drivers are harmless.

use synod_base::wire;
use synod_request::rows::{Answer, Cursor, Key, MAX_PAGE_ROWS, PAGE_BYTES, RowChunk, Span, Step};
use synod_storage::engine::{EngineError, Space, WriteBatch};

use super::Rows;
use super::load_sample::LoadSample;
use super::receipts::Receipts;

/// What a partition does in a handover.
#[derive(Clone, Debug, Default)]
pub(super) enum Role {
    #[default]
    None,
    Importing {
        span: Span,
        cursor: Cursor,
    },
    /// While `is_closing`, no new transaction is prepared in the span, so that the open ones can drain.
    Migrating {
        span: Span,
        journal: u64,
        is_closing: bool,
    },
    /// Both shrink as they are cleared.
    Sealed {
        span: Span,
        journal: u64,
    },
}

wire!(enum Role {
    0 => None, 1 => Importing { span, cursor }, 2 => Migrating { span, journal, is_closing },
    3 => Sealed { span, journal },
});

impl Role {
    pub fn journal_change(&mut self, key: &Key, batch: &mut WriteBatch) {
        if let Role::Migrating { span, journal, .. } = self
            && span.contains(key)
        {
            batch.put(Space::History, journal.to_be_bytes().to_vec(), key.stored().clone());
            *journal += 1;
        }
    }

    pub fn closing_span(&self) -> Option<&Span> {
        match self {
            Role::Migrating { span, is_closing: true, .. } => Some(span),
            _ => None,
        }
    }
}

impl Rows {
    pub(super) fn apply_handover_step(
        &mut self,
        number: u64,
        step: &Step,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        if number < self.header.handover {
            return Ok(Answer::Done);
        }
        if number > self.header.handover {
            self.header.role = match (&self.header.role, step.clone()) {
                (Role::None, Step::Expect(span)) => {
                    Role::Importing { cursor: Cursor::Rows(span.from.clone()), span }
                }
                (Role::None, Step::Offer(span)) => {
                    Role::Migrating { span, journal: 0, is_closing: false }
                }
                _ => return Ok(Answer::Nothing),
            };
            self.header.handover = number;
        }
        match (self.header.role.clone(), step) {
            (Role::Importing { span, cursor }, Step::Ingest(chunk)) if chunk.from == cursor => {
                self.ingest(span, chunk, batch)
            }
            (Role::Importing { cursor, .. }, _) => Ok(Answer::NextCursor(cursor)),
            (Role::Migrating { span, journal, .. }, Step::Seal) => Ok(self.seal(span, journal)),
            (Role::Sealed { span, journal }, Step::Clear) => self.clear(span, journal, batch),
            _ => Ok(Answer::Done),
        }
    }

    pub(super) fn next_chunk(&self, number: u64, from: &Cursor) -> Result<Answer, EngineError> {
        let (span, journal, is_sealed) = match &self.header.role {
            _ if number != self.header.handover => return Ok(Answer::Nothing),
            Role::Migrating { span, journal, .. } => (span, *journal, false),
            Role::Sealed { span, journal } => (span, *journal, true),
            Role::None | Role::Importing { .. } => return Ok(Answer::Nothing),
        };
        let mut rows = Vec::new();
        let next = match from.clone() {
            Cursor::Rows(from) => {
                let page = self.page(&Span { from, to: span.to.clone() }, MAX_PAGE_ROWS)?;
                rows.extend(page.rows.into_iter().map(|(key, value)| (key, Some(value))));
                page.next.map_or(self.receipts.first_cursor(), Cursor::Rows)
            }
            Cursor::Receipts(from) => self.receipts.export(span, &from, &mut rows)?,
            Cursor::Journal(mut at) => {
                let mut bytes = 0;
                while at < journal && rows.len() < MAX_PAGE_ROWS && bytes < PAGE_BYTES {
                    let key = self.engine.get(Space::History, &at.to_be_bytes())?;
                    let gap = || {
                        EngineError::Damaged(
                            "the journal of a partition split or merge has a gap".into(),
                        )
                    };
                    let key = Key::from_stored(&key.ok_or_else(gap)?);
                    let value = match Receipts::owns(&key) {
                        true => self.receipts.get(key.stored())?,
                        false => self.get(&key)?,
                    };
                    bytes += value.as_ref().map_or(0, |value| value.len());
                    rows.push((key, value));
                    at += 1;
                }
                Cursor::Journal(at)
            }
        };
        for index in 0..rows.len() {
            let row = &rows[index].0;
            let deadline = self.deadline(row)?.map(|at_ms| row.deadline_write(at_ms));
            rows.extend(deadline);
        }
        let is_caught_up = next == Cursor::Journal(journal);
        let next = (!(is_caught_up && is_sealed)).then_some(next);
        Ok(Answer::RowChunk(RowChunk { from: from.clone(), next, is_caught_up, rows }))
    }

    fn ingest(
        &mut self,
        span: Span,
        chunk: &RowChunk,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        for (key, value) in &chunk.rows {
            match Receipts::owns(key) {
                true => self.receipts.import(key, value.clone(), batch)?,
                false => drop(self.write_row(key, value, batch)?),
            }
        }
        if let Some(cursor) = &chunk.next {
            self.header.role = Role::Importing { span, cursor: cursor.clone() };
            return Ok(Answer::NextCursor(cursor.clone()));
        }
        // The imported span begins where this partition ends.
        let from = self.header.span.take().map_or(span.from, |own| own.from);
        self.header.span = Some(Span { from, to: span.to });
        self.header.role = Role::None;
        Ok(Answer::Done)
    }

    fn seal(&mut self, span: Span, journal: u64) -> Answer {
        // The migrated span is a suffix of this partition, or all of it.
        let kept = self.header.span.clone().map(|own| Span::new(own.from, span.from.clone()));
        let kept = kept.filter(|kept| !kept.is_empty());
        // A partition that is merged away must not hold any transaction's decision.
        let holder = match kept {
            Some(_) => {
                let of_row = self.prepared.first_lock_in(&span).map(|(_, holder)| holder);
                of_row.or_else(|| self.prepared.holder_of_span(|locked| locked.overlaps(&span)))
            }
            None => self.prepared.ids().next(),
        };
        if let Some(holder) = holder {
            self.header.role = Role::Migrating { span, journal, is_closing: true };
            return Answer::Locked(holder);
        }
        self.header.span = kept;
        self.header.role = Role::Sealed { span, journal };
        self.load_sample = LoadSample::default();
        self.outbox.on_sealed();
        Answer::Done
    }

    fn clear(
        &mut self,
        span: Span,
        journal: u64,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        let left = journal.saturating_sub(MAX_PAGE_ROWS as u64);
        for at in left..journal {
            batch.delete(Space::History, at.to_be_bytes().to_vec());
        }
        let page = self.page(&span, MAX_PAGE_ROWS)?;
        let deletes: Vec<_> = page.rows.into_iter().map(|(key, _)| (key, None)).collect();
        self.write(&deletes, batch)?;
        if page.next.is_none() && left == 0 {
            self.header.role = Role::None;
            return Ok(Answer::Done);
        }
        let span = Span { from: page.next.unwrap_or(span.from), to: span.to };
        self.header.role = Role::Sealed { span, journal: left };
        Ok(Answer::Retry)
    }
}

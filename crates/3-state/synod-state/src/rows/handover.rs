//! A span of keys goes from one partition to another: to a new one in a split, to a neighbour in a merge.
//!
//! The giver goes on serving while its rows are copied, and keeps a journal of the keys that change. Once it
//! is sealed, the rest of the journal makes the last parcel, and with that the taker serves. So no key is
//! ever served by two. The taker holds the cursor and takes only the parcel that begins there: any number of
//! callers may drive one handover, and a late one does no harm.

use synod_base::wire;
use synod_request::rows::{Answer, Cursor, Key, MAX_PAGE_ROWS, PAGE_BYTES, Parcel, Span, Step};
use synod_storage::engine::{EngineError, Space, WriteBatch};

use super::Rows;
use super::heat::Heat;

/// What a partition does in a handover.
#[derive(Clone, Debug, Default)]
pub(super) enum Role {
    #[default]
    None,
    Taking {
        span: Span,
        cursor: Cursor,
    },
    /// While it is closing, no transaction is prepared in the span: those that are can then run out.
    Giving {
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
    0 => None, 1 => Taking { span, cursor }, 2 => Giving { span, journal, is_closing },
    3 => Sealed { span, journal },
});

impl Role {
    pub fn note_change(&mut self, key: &Key, batch: &mut WriteBatch) {
        if let Role::Giving { span, journal, .. } = self
            && span.contains(key)
        {
            batch.put(Space::History, journal.to_be_bytes().to_vec(), key.stored().clone());
            *journal += 1;
        }
    }

    pub fn is_closing(&self, key: &Key) -> bool {
        matches!(self, Role::Giving { span, is_closing: true, .. } if span.contains(key))
    }
}

impl Rows {
    pub(super) fn hand_over(
        &mut self,
        number: u64,
        step: &Step,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        if number < self.head.handover {
            return Ok(Answer::Done);
        }
        if number > self.head.handover {
            self.head.role = match (&self.head.role, step.clone()) {
                (Role::None, Step::Expect(span)) => {
                    Role::Taking { cursor: Cursor::Rows(span.from.clone()), span }
                }
                (Role::None, Step::Offer(span)) => {
                    Role::Giving { span, journal: 0, is_closing: false }
                }
                _ => return Ok(Answer::Nothing),
            };
            self.head.handover = number;
        }
        match (self.head.role.clone(), step) {
            (Role::Taking { span, cursor }, Step::Take(parcel)) if parcel.from == cursor => {
                self.take(span, parcel, batch)
            }
            (Role::Taking { cursor, .. }, _) => Ok(Answer::Wants(cursor)),
            (Role::Giving { span, journal, .. }, Step::Seal) => Ok(self.seal(span, journal)),
            (Role::Sealed { span, journal }, Step::Clear) => self.clear(span, journal, batch),
            _ => Ok(Answer::Done),
        }
    }

    pub(super) fn give(&self, number: u64, from: &Cursor) -> Result<Answer, EngineError> {
        let (span, journal, is_sealed) = match &self.head.role {
            _ if number != self.head.handover => return Ok(Answer::Nothing),
            Role::Giving { span, journal, .. } => (span, *journal, false),
            Role::Sealed { span, journal } => (span, *journal, true),
            Role::None | Role::Taking { .. } => return Ok(Answer::Nothing),
        };
        let mut rows = Vec::new();
        let next = match from.clone() {
            Cursor::Rows(from) => {
                let page = self.page(&Span { from, to: span.to.clone() }, MAX_PAGE_ROWS)?;
                rows.extend(page.rows.into_iter().map(|(key, value)| (key, Some(value))));
                page.next.map_or(Cursor::Journal(0), Cursor::Rows)
            }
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
                    let value = self.get(&key)?;
                    bytes += value.as_ref().map_or(0, |value| value.len());
                    rows.push((key, value));
                    at += 1;
                }
                Cursor::Journal(at)
            }
        };
        let is_caught_up = next == Cursor::Journal(journal);
        let next = (!(is_caught_up && is_sealed)).then_some(next);
        Ok(Answer::Parcel(Parcel { from: from.clone(), next, is_caught_up, rows }))
    }

    fn take(
        &mut self,
        span: Span,
        parcel: &Parcel,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        self.write(&parcel.rows, batch)?;
        if let Some(cursor) = &parcel.next {
            self.head.role = Role::Taking { span, cursor: cursor.clone() };
            return Ok(Answer::Wants(cursor.clone()));
        }
        // What is taken begins where this partition ends.
        let from = self.head.span.take().map_or(span.from, |own| own.from);
        self.head.span = Some(Span { from, to: span.to });
        self.head.role = Role::None;
        Ok(Answer::Done)
    }

    fn seal(&mut self, span: Span, journal: u64) -> Answer {
        // What is given is the end of this partition, or all of it.
        let kept = self.head.span.clone().map(|own| Span::new(own.from, span.from.clone()));
        let kept = kept.filter(|kept| !kept.is_empty());
        // A partition that goes would take its decisions with it.
        let holder = match kept {
            Some(_) => self.prepared.first_lock_in(&span).map(|(_, holder)| holder),
            None => self.prepared.ids().next(),
        };
        if let Some(holder) = holder {
            self.head.role = Role::Giving { span, journal, is_closing: true };
            return Answer::Locked(holder);
        }
        self.head.span = kept;
        self.head.role = Role::Sealed { span, journal };
        self.heat = Heat::default();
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
            self.head.role = Role::None;
            return Ok(Answer::Done);
        }
        let span = Span { from: page.next.unwrap_or(span.from), to: span.to };
        self.head.role = Role::Sealed { span, journal: left };
        Ok(Answer::Again)
    }
}

//! [`Rows`]: one partition of a table. Rows are on disk, without history; only work in progress and a
//! small cache are in memory.
//!
//! A partition rejects keys that it does not serve, so a stale route costs only a retry. `prepared.rs`
//! and `commit.rs` handle two-phase commit, `handover.rs` splits and merges, and `load_sample.rs` finds split
//! keys.

mod cache;
mod commit;
mod expiry;
mod export;
mod handover;
mod indexes;
mod line;
mod load_sample;
mod outbox;
mod prepared;
mod receipts;
mod scan;
mod spans;
mod view;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_request::groups::DeletionMark;
use synod_request::rows::{
    Answer, Command, Cursor, Key, MAX_PAGE_ROWS, MAX_TXN_BYTES, OutboxCommand, PAGE_BYTES, Page,
    Query, Span, SpanRows, Step, Summary, Txn, TxnId, TxnResult,
};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use crate::Machine;
use cache::RowCache;
use commit::Admission;
use expiry::Deadlines;
pub use export::TableExport;
use handover::Role;
use indexes::Indexes;
pub use indexes::verify_indexes;
use line::Line;
use load_sample::LoadSample;
use outbox::Outbox;
pub use outbox::{OutboxExport, OutboxView, QueueView};
use prepared::Prepared;
use receipts::Receipts;
pub use view::query_view;

/// The state machine of a table partition.
pub struct Rows {
    engine: Arc<dyn Engine>,
    /// Changed, and not in the engine yet.
    unwritten: BTreeMap<Key, Option<Bytes>>,
    cache: RowCache,
    deadlines: Deadlines,
    indexes: Indexes,
    header: Header,
    prepared: Prepared,
    line: Line,
    admission: Admission,
    mark: DeletionMark,
    receipts: Receipts,
    outbox: Outbox,
    load_sample: LoadSample,
}

/// What is stored once for a partition.
#[derive(Debug, Default)]
struct Header {
    /// The keys that it serves.
    span: Option<Span>,
    rows: u64,
    bytes: u64,
    /// Transactions that have begun here.
    begun: u64,
    /// The last handover that it had a part in, and what is left of that part.
    handover: u64,
    role: Role,
}

wire!(struct Header { span, rows, bytes, begun, handover, role });

impl Machine for Rows {
    type Command = Command;
    type Outcome = Answer;
    type Query = Query;
    type Answer = Answer;

    fn load(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let header = engine.get(Space::Meta, HEADER)?.map(decode).transpose()?.unwrap_or_default();
        let prepared = Prepared::load(&*engine)?;
        Ok(Rows {
            deadlines: Deadlines::load(&*engine)?,
            indexes: Indexes::load(&*engine)?,
            outbox: Outbox::load(&*engine)?,
            line: Line::load(&*engine)?,
            admission: Admission::load(&*engine)?,
            mark: engine.get(Space::Meta, MARK)?.map(decode).transpose()?.unwrap_or_default(),
            receipts: Receipts::load(engine.clone())?,
            engine,
            unwritten: BTreeMap::new(),
            cache: RowCache::default(),
            header,
            prepared,
            load_sample: LoadSample::default(),
        })
    }

    fn needs_room(command: &Command) -> bool {
        match command {
            Command::Txn(part) | Command::Begin { part, .. } | Command::Prepare { part, .. } => {
                part.writes.iter().any(|(_, value)| value.is_some())
            }
            Command::PreparePart { part, .. } => commit::adds_data(part),
            Command::CommitPart(last) => last.request.is_some() || commit::adds_data(&last.part),
            // Once the journal is being copied the source may be sealed, and then nobody serves the span.
            Command::Handover { step: Step::Ingest(chunk), .. } => {
                matches!(chunk.from, Cursor::Rows(_) | Cursor::Receipts(_))
            }
            Command::Outbox(OutboxCommand::Scan(_)) | Command::Remember { .. } => true,
            Command::UpdateIndexes { may_build, .. } => *may_build,
            Command::InLine(waiting) => Command::from_bytes(waiting.command.clone())
                .is_ok_and(|own| !matches!(own, Command::InLine(_)) && Rows::needs_room(&own)),
            _ => false,
        }
    }

    fn execute(
        &mut self,
        command: &Command,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        if let Some(refusal) = self.refuse_overtaking(command) {
            return Ok(refusal);
        }
        let answer = self.apply(command, batch)?;
        self.advance_line(command, batch)?;
        Ok(answer)
    }

    fn before_write(&mut self, batch: &mut WriteBatch) {
        batch.put(Space::Meta, HEADER, self.header.to_bytes());
        self.indexes.save(batch);
        self.outbox.save(batch);
        self.receipts.before_write(batch);
    }

    fn on_written(&mut self) {
        self.unwritten.clear();
        self.deadlines.unwritten.clear();
        self.indexes.unwritten.clear();
        self.receipts.on_written();
    }

    fn query(&mut self, query: &Query) -> Result<Answer, EngineError> {
        assert!(self.unwritten.is_empty(), "queries come after the write");
        self.answer(query).inspect(|answer| self.cache.on_answered(query, answer))
    }

    fn summary(&self) -> Bytes {
        let open = self.prepared.oldest().take(REPORTED_TXNS).collect();
        let bytes = self.header.bytes + self.indexes.size_bytes();
        Summary { rows: self.header.rows, bytes, open }.to_bytes()
    }
}

impl Rows {
    fn apply(&mut self, command: &Command, batch: &mut WriteBatch) -> Result<Answer, EngineError> {
        if let Some(txn) = command.txn()
            && !(self.delete_expired(&mut txn.keys(), batch)?
                && self.delete_expired_in_spans(txn, batch)?)
        {
            return Ok(Answer::Retry);
        }
        match command {
            Command::Expire(rows) => {
                let is_done = self.delete_expired(&mut rows.iter(), batch)?;
                Ok(if is_done { Answer::Done } else { Answer::Retry })
            }
            Command::Own(span) => {
                if self.header.handover == 0 {
                    self.header.span = Some(span.clone());
                }
                Ok(Answer::Done)
            }
            Command::Txn(txn) => {
                let answer = self.evaluate(txn)?;
                if matches!(answer, Answer::Txn(TxnResult { succeeded: true, .. })) {
                    if let Some(refusal) = self.check_room(&txn.writes, &[])? {
                        return Ok(refusal);
                    }
                    self.commit_writes(&txn.writes, &[], batch)?;
                }
                Ok(answer)
            }
            Command::Begin { primary, others, part } => {
                self.header.begun += 1;
                let id = TxnId { primary: *primary, number: self.header.begun };
                self.prepare(id, others, part, batch)
            }
            Command::Prepare { id, part } => self.prepare(*id, &[], part, batch),
            Command::Decide { id, commit } => self.decide(*id, *commit, batch),
            Command::Reserve { time_ms } => Ok(self.admission.reserve(*time_ms, batch)),
            Command::PreparePart { id, part } => self.prepare_part(*id, part, batch),
            Command::CommitPart(last) => self.commit_last_part(last, batch),
            Command::InLine(waiting) => self.join_line(waiting, batch),
            Command::Dismiss { .. } => Ok(Answer::Done),
            Command::Read(query) => self.answer(query),
            Command::Remember { request, value, time_ms } => {
                self.remember(request, value, *time_ms, batch)
            }
            Command::Abort(id) => Ok(self.abort(*id, batch)),
            Command::Close { time_ms } => Ok(self.close(*time_ms, batch)),
            Command::Reopen { closed_at_ms } => Ok(self.admission.reopen(*closed_at_ms, batch)),
            Command::Mark(mark) => {
                if *mark > self.mark {
                    self.mark = *mark;
                    batch.put(Space::Meta, MARK, mark.to_bytes());
                    self.admission.end_removal(batch);
                }
                Ok(Answer::Done)
            }
            Command::Forget(id) => Ok(self.forget(*id, batch)),
            Command::CommitAll(ids) => {
                ids.iter().try_for_each(|id| self.decide(*id, true, batch).map(drop))?;
                Ok(Answer::Done)
            }
            Command::ForgetAll(ids) => {
                ids.iter().for_each(|id| drop(self.forget(*id, batch)));
                Ok(Answer::Done)
            }
            Command::Handover { number, step } => {
                let answer = self.apply_handover_step(*number, step, batch)?;
                Ok(self.with_outbox(*number, answer))
            }
            Command::Outbox(command) => self.apply_outbox_command(command, batch),
            Command::UpdateIndexes { set, may_build } => {
                self.update_indexes(set, *may_build, batch)
            }
        }
    }

    fn answer(&mut self, query: &Query) -> Result<Answer, EngineError> {
        let answer = match query {
            Query::Expired => self.find_expired(),
            Query::Txn(txn) => self.evaluate(txn),
            Query::OpenInBlock(id) => Ok(self.open_in_block(*id)),
            Query::Receipt { request, time_ms } => self.find_receipt(request, *time_ms),
            Query::Scan { span, limit } => self.scan(span, *limit as usize),
            Query::ScanWithDeadlines { span, limit } => {
                self.with_deadlines(self.scan(span, *limit as usize)?)
            }
            Query::ScanReverse { span, limit } => self.scan_reverse(span, *limit as usize),
            Query::ScanIndex(query) => self.scan_index(query),
            Query::NextChunk { number, from } => {
                Ok(self.with_outbox(*number, self.next_chunk(*number, from)?))
            }
            Query::Backlogs => Ok(Answer::Backlogs(self.outbox.backlogs())),
            Query::LoadSplitKey => {
                Ok(self.load_sample.split_key().map_or(Answer::Nothing, Answer::Key))
            }
        };
        self.unless_expired(query, answer?)
    }

    /// Whether its table is deleted but kept.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.mark.is_deleted
    }

    /// Checks a transaction's conditions and performs its reads, without writing.
    fn evaluate(&mut self, txn: &Txn) -> Result<Answer, EngineError> {
        // A part may have messages and no keys.
        if self.is_deleted() || !txn.keys().all(|key| self.serves(key)) {
            return Ok(Answer::Moved);
        }
        if let Some(holder) = txn.keys().find_map(|key| self.prepared.holder_of(key)) {
            return Ok(Answer::Locked(holder));
        }
        if let Some(refusal) =
            txn.span_conditions().find_map(|condition| self.refuse_span(&condition))
        {
            return Ok(refusal);
        }
        if let Some(key) = txn.keys().next() {
            self.load_sample.record(key);
        }
        let mut result = TxnResult { succeeded: true, values: Vec::new() };
        let conditions = txn.conditions.iter().map(|(key, expect)| (key, Some(expect)));
        let mut bytes = 0;
        for (key, expect) in conditions.chain(txn.reads.iter().map(|key| (key, None))) {
            if let Some(expected) = expect.and_then(|expect| SpanRows::of_condition(key, expect)) {
                result.succeeded &= self.has_exactly(&expected)?;
                continue;
            }
            let value = match key.row_of_deadline() {
                Some(row) => self.deadline(&row)?.map(|at_ms| at_ms.to_bytes()),
                None => self.get(key)?,
            };
            bytes += value.as_ref().map_or(0, Bytes::len);
            match expect {
                _ if bytes > MAX_TXN_BYTES => return Ok(Answer::TooLarge),
                Some(expect) => result.succeeded &= expect.holds(value.as_ref()),
                None => result.values.push(value),
            }
        }
        Ok(Answer::Txn(result))
    }

    fn serves(&self, key: &Key) -> bool {
        !self.is_deleted() && self.header.span.as_ref().is_some_and(|span| span.contains(key))
    }

    fn get(&self, key: &Key) -> Result<Option<Bytes>, EngineError> {
        match self.unwritten.get(key).or_else(|| self.cache.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.engine.get(Space::Data, key.stored()),
        }
    }

    /// The first rows of a span, written or not.
    fn page(&self, span: &Span, limit: usize) -> Result<Page, EngineError> {
        let (mut page, mut bytes) = (Page::default(), 0);
        let mut add = |key: Key, value: &[u8]| {
            if page.rows.len() >= limit.min(MAX_PAGE_ROWS) || bytes >= PAGE_BYTES {
                page.next.get_or_insert(key);
                return ControlFlow::Break(());
            }
            bytes += key.stored().len() + value.len();
            page.rows.push((key, Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        };
        let fresh = self.unwritten.iter().filter(|(key, _)| span.contains(key));
        let mut fresh = fresh.filter_map(|(key, value)| Some((key, value.as_ref()?))).peekable();
        let to = span.to.as_ref().map(|to| &to.stored()[..]);
        self.engine.scan(Space::Data, span.from.stored(), to, &mut |key, value| {
            let key = Key::from_stored(key);
            while let Some((key, value)) = fresh.next_if(|(fresh, _)| **fresh <= key) {
                add(key.clone(), value)?;
            }
            match self.unwritten.contains_key(&key) {
                true => ControlFlow::Continue(()),
                false => add(key, value),
            }
        })?;
        let _full_or_not = fresh.try_for_each(|(key, value)| add(key.clone(), value));
        Ok(page)
    }

    fn write(
        &mut self,
        rows: &[(Key, Option<Bytes>)],
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        rows.iter().try_for_each(|(key, value)| self.write_row(key, value, batch).map(drop))
    }

    /// Writes a row or its deadline. Returns the old value of a row.
    fn write_row(
        &mut self,
        key: &Key,
        value: &Option<Bytes>,
        batch: &mut WriteBatch,
    ) -> Result<Option<Bytes>, EngineError> {
        if let Some(row) = key.row_of_deadline() {
            self.set_deadline(&row, value.clone().map(decode).transpose()?, batch)?;
            return Ok(None);
        }
        let size = |value: &Bytes| (key.stored().len() + value.len()) as u64;
        let old = self.get(key)?;
        if let Some(old) = &old {
            self.set_deadline(key, None, batch)?;
            self.header.rows -= 1;
            self.header.bytes -= size(old);
        }
        match value {
            Some(value) => {
                self.header.rows += 1;
                self.header.bytes += size(value);
                batch.put(Space::Data, key.stored().clone(), value.clone());
            }
            None => batch.delete(Space::Data, key.stored().clone()),
        }
        self.indexes.on_row_changed(key, old.as_ref(), value.as_ref(), batch);
        self.cache.remove(key);
        self.unwritten.insert(key.clone(), value.clone());
        self.header.role.journal_change(key, batch);
        Ok(old)
    }
}

fn decode<T: Wire>(bytes: Bytes) -> Result<T, EngineError> {
    T::from_bytes(bytes)
        .map_err(|error| EngineError::Damaged(format!("cannot decode a partition record: {error}")))
}

/// In `Space::Meta`.
const HEADER: &[u8] = b"h";
/// In `Space::Meta`, once its table has been deleted.
const MARK: &[u8] = b"d";

/// Open transactions that a summary names.
const REPORTED_TXNS: usize = 32;

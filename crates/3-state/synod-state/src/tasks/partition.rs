//! [`QueuePartition`]: hands each of its tasks to one worker at a time. Only the claims are in memory.
//!
//! It chooses the tasks of a claim itself, so workers never conflict. It knows neither the time nor which
//! leases are alive: commands carry the time, and workers end the attempts of those that have died.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LeaseId, Wire, wire};
use synod_request::rows::Summary;
use synod_request::tasks::{
    Answer, ClaimId, Command, Ending, Failure, LAST_PRIORITY, MAX_TASKS, Place, Query, QueuedTask,
    State, Status, Suspects, is_suspect, runs_alone,
};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::index::{self, Index};
use super::lists::{Budget, Lists, decode};
use crate::Machine;

type Result<T, E = EngineError> = std::result::Result<T, E>;

/// The state machine of a queue's partition. Its commands and queries must be within their limits.
pub struct QueuePartition {
    lists: Lists,
    index: Index,
    header: Header,
    /// By key, for each record in `RUNNING`.
    running: BTreeMap<Bytes, Running>,
}

#[derive(Default)]
struct Header {
    /// Makes each key unique, and orders the ready tasks.
    last_number: u64,
    is_closed: bool,
    /// The last claim that each worker has undone.
    undone: BTreeMap<LeaseId, u64>,
}

wire!(struct Header { last_number, is_closed, undone });

struct Running {
    claim: ClaimId,
    id: String,
    value_bytes: usize,
}

impl Machine for QueuePartition {
    type Command = Command;
    type Outcome = Answer;
    type Query = Query;
    type Answer = Answer;

    fn load(engine: Arc<dyn Engine>) -> Result<Self> {
        let header = engine.get(Space::Meta, HEADER)?.map(decode).transpose()?.unwrap_or_default();
        let mut running = Vec::new();
        engine.scan(Space::Data, &[RUNNING], Some(&[RUNNING + 1]), &mut |key, value| {
            let (key, value_bytes) = (Bytes::copy_from_slice(key), value.len());
            let record = decode::<(ClaimId, QueuedTask)>(Bytes::copy_from_slice(value));
            running
                .push(record.map(|(claim, own)| (key, Running { claim, id: own.id, value_bytes })));
            ControlFlow::Continue(())
        })?;
        let running = running.into_iter().collect::<Result<_>>()?;
        let lists = Lists::load(engine)?;
        Ok(QueuePartition { index: Index::load(&lists)?, lists, header, running })
    }

    fn needs_room(command: &Command) -> bool {
        matches!(command, Command::Submit { .. } | Command::SubmitIndexed { .. })
    }

    fn execute(&mut self, command: &Command, _: &mut WriteBatch) -> Result<Answer> {
        match command {
            Command::Noop => {}
            Command::Submit { tasks, now_ms } => return Ok(self.submit(tasks, *now_ms)),
            Command::SubmitIndexed { tasks, now_ms } => {
                self.extend_index()?;
                return Ok(self.submit(tasks, *now_ms));
            }
            Command::Claim { id, limit, now_ms } => {
                return self.claim(*id, *limit, *now_ms, None, false);
            }
            Command::ClaimIsolated { id, limit, now_ms, suspects }
            | Command::ClaimSkipping { id, limit, now_ms, suspects } => {
                self.extend_index()?;
                let skips = matches!(command, Command::ClaimSkipping { .. });
                return self.claim(*id, *limit, *now_ms, Some(*suspects), skips);
            }
            Command::Unclaim(id) => self.unclaim(*id)?,
            Command::End(endings) => {
                let count_before = self.running.len();
                endings.iter().try_for_each(|ending| self.end(ending))?;
                if self.running.len() == count_before {
                    return Ok(Answer::Nothing);
                }
            }
            Command::Forget(worker) => _ = self.header.undone.remove(worker),
            Command::Retry { id, now_ms } => {
                let Some(dead) = self.lists.take(&dead_key(id))? else {
                    return Ok(Answer::Nothing);
                };
                self.enqueue(&QueuedTask { begun: 0, due_ms: *now_ms, ..decode(dead)? }, true);
            }
            Command::Cancel { key, id } => {
                let found = self.lists.get(key)?.filter(|_| key[0] < RUNNING);
                if found.map(decode::<QueuedTask>).transpose()?.is_none_or(|task| task.id != *id) {
                    return Ok(Answer::Nothing);
                }
                self.lists.take(key)?;
                if key[0] != DEAD {
                    self.index.remove(&mut self.lists, id, key);
                }
            }
            Command::Close => {
                self.header.is_closed = true;
                return self.query(&Query::Status);
            }
        }
        Ok(Answer::Done)
    }

    fn before_write(&mut self, batch: &mut WriteBatch) {
        self.lists.flush(batch);
        batch.put(Space::Meta, HEADER, self.header.to_bytes());
    }

    fn on_written(&mut self) {
        self.lists.on_written();
    }

    fn query(&mut self, query: &Query) -> Result<Answer> {
        let (mut budget, mut tasks) = (PAGE, Vec::new());
        match query {
            Query::Status => return self.status().map(Answer::Status),
            Query::Find(id) => return self.find(id),
            Query::List { state, after } => {
                let lists = match state {
                    State::Ready => READY,
                    State::Later => LATER..=LATER,
                    State::Dead => DEAD..=DEAD,
                };
                for list in lists {
                    for (key, value) in self.lists.page(list, after, &mut budget)? {
                        tasks.push((key, decode(value)?));
                    }
                }
            }
            Query::HeldBy { worker, after } => {
                for (key, running) in &self.running {
                    if running.claim.worker == *worker && key > after && !budget.is_spent() {
                        budget.spend(running.value_bytes);
                        tasks.push((key.clone(), self.running_task(key)?));
                    }
                }
            }
        }
        Ok(Answer::Tasks(tasks))
    }

    fn summary(&self) -> Bytes {
        let rows = (0..=RUNNING).map(|list| self.lists.count(list)).sum();
        Summary { rows, bytes: self.lists.value_bytes(), ..Summary::default() }.to_bytes()
    }
}

impl QueuePartition {
    fn submit(&mut self, tasks: &[QueuedTask], now_ms: u64) -> Answer {
        if self.header.is_closed {
            return Answer::Nothing;
        }
        tasks.iter().for_each(|task| self.enqueue(task, task.due_ms <= now_ms));
        Answer::Done
    }

    /// Starts the index, and adds one page of the tasks that were stored before that.
    fn extend_index(&mut self) -> Result<()> {
        self.index.start(&mut self.lists, self.header.last_number);
        if self.is_indexed() {
            return Ok(());
        }
        let (mut budget, mut page) = (PAGE, Vec::new());
        for list in 0..=LATER {
            page.extend(self.lists.page(list, self.index.filled_to(), &mut budget)?);
        }
        self.index.fill(&mut self.lists, page)
    }

    fn is_indexed(&self) -> bool {
        let queued: u64 = (0..=LATER).map(|list| self.lists.count(list)).sum();
        queued == self.lists.count(index::ENTRIES)
    }

    fn enqueue(&mut self, task: &QueuedTask, is_due: bool) {
        let key = match is_due {
            true => self.new_key(task.priority as u8, &[]),
            false => self.new_key(LATER, &task.due_ms.to_be_bytes()),
        };
        self.index.insert(&mut self.lists, &task.id, &key);
        self.lists.insert(key, task.to_bytes());
    }

    fn dequeue(&mut self, key: Bytes, id: &str, value_bytes: usize) {
        self.index.remove(&mut self.lists, id, &key);
        self.lists.remove(key, value_bytes);
    }

    /// Without `suspects`, they are claimed like other tasks.
    fn claim(
        &mut self,
        claim: ClaimId,
        limit: u32,
        now_ms: u64,
        mut suspects: Option<Suspects>,
        skips_last_attempts: bool,
    ) -> Result<Answer> {
        if self.header.undone.get(&claim.worker).is_some_and(|last| claim.number <= *last) {
            return Ok(Answer::Nothing);
        }
        self.move_due(now_ms)?;
        let mut budget = Budget { records: MAX_TASKS.min(limit as usize), ..PAGE };
        let mut chosen = Vec::new();
        'lists: for list in READY {
            // A further page replaces the tasks that were skipped.
            let mut next = Some(Bytes::new());
            while let Some(after) = next.take() {
                let (mut page_budget, mut has_skipped) = (budget, false);
                let page = self.lists.page(list, &after, &mut page_budget)?;
                for (key, value) in &page {
                    let task: QueuedTask = decode(value.clone())?;
                    let age_ms = now_ms.saturating_sub(task.due_ms);
                    match suspects.filter(|_| is_suspect(&task.error, task.begun, task.attempts)) {
                        Some(Suspects::Report) => return Ok(Answer::Suspect),
                        Some(own) if runs_alone(&task.error, task.begun, task.attempts, age_ms) => {
                            if own == Suspects::TakeOne && chosen.is_empty() {
                                chosen.push((key.clone(), value.len(), task));
                            } else if skips_last_attempts {
                                has_skipped = true;
                                continue;
                            }
                            break 'lists;
                        }
                        Some(Suspects::Skip) => {
                            has_skipped = true;
                            continue;
                        }
                        Some(Suspects::TakeOne | Suspects::TakeOneBesideOthers) => {
                            suspects = Some(Suspects::Skip);
                        }
                        None => {}
                    }
                    budget.spend(value.len());
                    chosen.push((key.clone(), value.len(), task));
                }
                next = page.last().filter(|_| has_skipped).map(|(key, _)| key.clone());
            }
        }
        let mut claimed = Vec::new();
        for (key, value_bytes, task) in chosen {
            self.dequeue(key, &task.id, value_bytes);
            let record = (claim, QueuedTask { begun: task.begun.saturating_add(1), ..task });
            let (key, value, task) = (self.new_key(RUNNING, &[]), record.to_bytes(), record.1);
            let running = Running { claim, id: task.id.clone(), value_bytes: value.len() };
            self.running.insert(key.clone(), running);
            self.lists.insert(key.clone(), value);
            claimed.push((key, task));
        }
        Ok(Answer::Tasks(claimed))
    }

    fn move_due(&mut self, now_ms: u64) -> Result<()> {
        if self.next_due_ms()?.is_none_or(|due_ms| due_ms > now_ms) {
            return Ok(());
        }
        let mut budget = PAGE;
        for (key, value) in self.lists.page(LATER, &[], &mut budget)? {
            let task: QueuedTask = decode(value.clone())?;
            if task.due_ms <= now_ms {
                self.dequeue(key, &task.id, value.len());
                self.enqueue(&task, true);
            }
        }
        Ok(())
    }

    fn unclaim(&mut self, claim: ClaimId) -> Result<()> {
        let last = self.header.undone.entry(claim.worker).or_default();
        *last = claim.number.max(*last);
        let claimed = self.running.iter().filter(|(_, running)| running.claim == claim);
        for key in Vec::from_iter(claimed.map(|(key, _)| key.clone())) {
            let task = self.running_task(&key)?;
            self.enqueue(&QueuedTask { begun: task.begun - 1, ..task }, true);
            self.remove_running(&key);
        }
        Ok(())
    }

    fn end(&mut self, Ending { key, id, worker, failure }: &Ending) -> Result<()> {
        if !self.running.get(key).is_some_and(|own| own.claim.worker == *worker && own.id == *id) {
            return Ok(());
        }
        if let Some(Failure { error, retry_at_ms }) = failure.clone() {
            let task = QueuedTask { error, ..self.running_task(key)? };
            match retry_at_ms {
                Some(due_ms) => self.enqueue(&QueuedTask { due_ms, ..task }, false),
                None => {
                    self.lists.take(&dead_key(id))?;
                    self.lists.insert(dead_key(id), task.to_bytes());
                }
            }
        }
        self.remove_running(key);
        Ok(())
    }

    fn remove_running(&mut self, key: &Bytes) {
        let (key, running) = self.running.remove_entry(key).expect("the caller has found it");
        self.lists.remove(key, running.value_bytes);
    }

    fn new_key(&mut self, list: u8, order: &[u8]) -> Bytes {
        self.header.last_number += 1;
        [&[list], order, &self.header.last_number.to_be_bytes()].concat().into()
    }

    fn find(&self, id: &str) -> Result<Answer> {
        if let Some((key, running)) = self.running.iter().find(|(_, running)| running.id == id) {
            let (task, place) =
                (Box::new(self.running_task(key)?), Place::HeldBy(running.claim.worker));
            return Ok(Answer::Found { key: key.clone(), task, place });
        }
        let key = index::key_of(&self.lists, id)?.unwrap_or_else(|| dead_key(id));
        let Some(value) = self.lists.get(&key)? else {
            return Ok(if self.is_indexed() { Answer::Nothing } else { Answer::NotIndexed });
        };
        let state = match key[0] {
            DEAD => State::Dead,
            LATER => State::Later,
            _ => State::Ready,
        };
        Ok(Answer::Found { key, task: decode(value)?, place: Place::Listed(state) })
    }

    fn running_task(&self, key: &Bytes) -> Result<QueuedTask> {
        Ok(decode::<(ClaimId, QueuedTask)>(self.lists.get(key)?.unwrap_or_default())?.1)
    }

    fn next_due_ms(&mut self) -> Result<Option<u64>> {
        let first = self.lists.page(LATER, &[], &mut Budget { records: 1, ..PAGE })?.pop();
        Ok(first.and_then(|(key, _)| key[1..].first_chunk().copied()).map(u64::from_be_bytes))
    }

    fn status(&mut self) -> Result<Status> {
        let workers = self.running.values().map(|running| running.claim.worker);
        Ok(Status {
            workers: workers.chain(self.header.undone.keys().copied()).collect(),
            ready: READY.map(|list| self.lists.count(list)).sum(),
            later: self.lists.count(LATER),
            running: self.lists.count(RUNNING),
            dead: self.lists.count(DEAD),
            next_due_ms: self.next_due_ms()?,
            is_closed: self.header.is_closed,
        })
    }
}

fn dead_key(id: &str) -> Bytes {
    [&[DEAD], id.as_bytes()].concat().into()
}

/// One list for each priority.
const READY: RangeInclusive<u8> = 0..=LAST_PRIORITY as u8;
const LATER: u8 = 10;
const DEAD: u8 = 11;
const RUNNING: u8 = 12;
/// In `Space::Meta`.
const HEADER: &[u8] = b"h";
const PAGE: Budget = Budget { records: MAX_TASKS, bytes: 1024 * 1024 };

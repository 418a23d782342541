//! [`QueuePartition`]: hands each of its tasks to one worker at a time. Only the claims and the prepared
//! transactions are in memory.
//!
//! It chooses the tasks of a claim itself, so workers never conflict. It knows neither the time nor which
//! leases are alive: commands carry the time, and workers end the attempts of those that have died.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LeaseId, Wire, wire};
use synod_request::rows::Summary;
use synod_request::tasks::{
    Answer, ClaimId, Command, Ending, FeatureStatus, Item, Place, Query, QueueStep, QueuedTask,
    State, Status,
};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::attempts::Running;
use super::index::{self, Index};
use super::keys::{DEAD, LATER, NAMES, READY, RUNNING, WAITING, dead_key, waiting_key};
use super::lists::{Budget, Lists, PAGE, decode};
use super::names::success_in;
use super::prepared::Prepared;
use crate::Machine;

pub(super) type Result<T, E = EngineError> = std::result::Result<T, E>;

/// The state machine of a queue's partition. Its commands and queries must be within their limits.
pub struct QueuePartition {
    pub(super) lists: Lists,
    index: Index,
    pub(super) header: Header,
    /// `None` until a command of format 6 has used them, so that released replicas have the same state.
    pub(super) features: Option<FeatureState>,
    /// By key, for each record in `RUNNING`.
    pub(super) running: BTreeMap<Bytes, Running>,
    pub(super) prepared: Prepared,
}

#[derive(Default)]
pub(super) struct Header {
    /// Makes each key unique, and orders the ready tasks.
    pub last_number: u64,
    is_closed: bool,
    /// The last claim that each worker has undone.
    pub undone: BTreeMap<LeaseId, u64>,
}

/// What a partition keeps once it takes tasks with features.
#[derive(Default)]
pub(super) struct FeatureState {
    /// The cluster time of the last command that had one.
    pub now_ms: u64,
    /// The time by which the last submitted task is sorted. It never goes back, although clocks differ.
    last_order_ms: u64,
    /// No record expires earlier.
    pub next_expiry_ms: u64,
    /// For the queue's rate limit.
    pub second: u64,
    pub begun_in_second: u32,
}

wire!(struct Header { last_number, is_closed, undone });
wire!(struct FeatureState { now_ms, last_order_ms, next_expiry_ms, second, begun_in_second });

/// A task with its key.
pub(super) type Found = (Bytes, QueuedTask, Place);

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
                .push(record.map(|(claim, task)| (key, Running::new(claim, &task, value_bytes))));
            ControlFlow::Continue(())
        })?;
        let running = running.into_iter().collect::<Result<_>>()?;
        let features = engine.get(Space::Meta, FEATURES)?.map(decode).transpose()?;
        let mut lists = Lists::load(engine)?;
        let (index, prepared) = (Index::load(&lists)?, Prepared::load(&mut lists)?);
        Ok(QueuePartition { lists, index, header, features, running, prepared })
    }

    fn needs_room(command: &Command) -> bool {
        match command {
            Command::Submit { .. }
            | Command::SubmitIndexed { .. }
            | Command::Add { .. }
            | Command::Import { .. } => true,
            Command::Prepare { part, .. } => {
                part.iter().any(|(_, step)| matches!(step, QueueStep::Enqueue { .. }))
            }
            _ => false,
        }
    }

    fn execute(&mut self, command: &Command, _: &mut WriteBatch) -> Result<Answer> {
        if let Some(refusal) = self.refusal(command) {
            return Ok(refusal);
        }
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
                return self.end_all(endings.iter().map(|ending| (ending, "")));
            }
            Command::Forget(worker) => _ = self.header.undone.remove(worker),
            Command::Retry { id, now_ms } => {
                let Some(dead) = self.lists.take(&dead_key(id))? else {
                    return Ok(Answer::Nothing);
                };
                self.enqueue_new(
                    &QueuedTask { begun: 0, due_ms: *now_ms, ..decode(dead)? },
                    *now_ms,
                );
            }
            Command::Cancel { key, id } => {
                let can_cancel = key[0] != RUNNING || self.features.is_some();
                match self.task_at(key)?.filter(|task| can_cancel && task.id == *id) {
                    Some(task) => self.cancel(key, &task)?,
                    None => return Ok(Answer::Nothing),
                }
            }
            Command::Close => {
                self.header.is_closed |= self.features.is_none() || self.running.is_empty();
                return self.query(&Query::Status);
            }
            Command::ClaimWithin { id, limit, now_ms, suspects, limits } => {
                self.use_features(self.now_ms())?;
                return self.claim_within(*id, *limit, *now_ms, *suspects, *limits);
            }
            Command::Add { tasks, submitted_ms, now_ms } => {
                self.use_features(*now_ms)?;
                return self.add_all(tasks, *submitted_ms);
            }
            Command::Finish { endings, now_ms } => {
                self.use_features(*now_ms)?;
                return self.end_all(endings.iter().map(|(ending, result)| (ending, &result[..])));
            }
            Command::Import { item, replace, now_ms } => {
                self.use_features(*now_ms)?;
                return self.import(item, *replace);
            }
            Command::Prepare { id, part, now_ms } => {
                self.use_features(*now_ms)?;
                return self.prepare(*id, part);
            }
            Command::Decide { ids, commit, now_ms } => {
                self.use_features(*now_ms)?;
                ids.iter().try_for_each(|id| self.decide(*id, *commit))?;
            }
        }
        Ok(Answer::Done)
    }

    fn before_write(&mut self, batch: &mut WriteBatch) {
        self.lists.flush(batch);
        batch.put(Space::Meta, HEADER, self.header.to_bytes());
        if let Some(features) = &self.features {
            batch.put(Space::Meta, FEATURES, features.to_bytes());
        }
    }

    fn on_written(&mut self) {
        self.lists.on_written();
    }

    fn query(&mut self, query: &Query) -> Result<Answer> {
        if let Query::Find(id) | Query::Result { id, .. } = query
            && let Some(holder) = self.prepared.holder_of(id)
        {
            return Ok(Answer::Locked(holder));
        }
        let (mut budget, mut tasks) = (PAGE, Vec::new());
        match query {
            Query::Status => return self.status().map(Answer::Status),
            Query::Find(id) => {
                return Ok(match self.find(id)? {
                    Some((key, task, place)) => Answer::Found { key, task: Box::new(task), place },
                    None if self.is_indexed() => Answer::Nothing,
                    None => Answer::NotIndexed,
                });
            }
            Query::Result { id, now_ms } => {
                let result = self.result_of(id, *now_ms)?;
                return Ok(result.map_or(Answer::Nothing, |result| Answer::Succeeded { result }));
            }
            Query::Canceled(attempts) => {
                return self.canceled_among(attempts).map(Answer::Canceled);
            }
            Query::Export { after } => return self.export(after).map(Answer::Items),
            Query::Open => return Ok(Answer::Open(self.prepared.ids().collect())),
            Query::List { state, after } => {
                let lists = match state {
                    State::Ready => READY,
                    State::Later => LATER..=LATER,
                    State::Dead => DEAD..=DEAD,
                    State::Waiting => WAITING..=WAITING,
                };
                for list in lists {
                    for (key, value) in self.lists.page(list, after, &mut budget)? {
                        tasks.push((key, decode(value)?));
                    }
                }
            }
            Query::HeldBy { worker, after } => {
                for (key, running) in &self.running {
                    let is_held = running.claim.worker == *worker
                        && !self.prepared.has_deferred_ending(&running.id);
                    if is_held && key > after && !budget.is_spent() {
                        budget.spend(running.value_bytes);
                        tasks.push((key.clone(), self.running_task(key)?));
                    }
                }
            }
        }
        Ok(Answer::Tasks(tasks))
    }

    fn summary(&self) -> Bytes {
        let rows = (0..=RUNNING).chain([WAITING]).map(|list| self.lists.count(list)).sum();
        let open = self.prepared.oldest().take(REPORTED_TXNS).collect();
        Summary { rows, bytes: self.lists.value_bytes(), open }.to_bytes()
    }
}

impl QueuePartition {
    /// An upper bound for the size of the records that the engine does not have yet.
    #[must_use]
    pub fn unwritten_bytes(&self) -> usize {
        self.lists.changed_bytes()
    }

    /// Why a command cannot run now.
    fn refusal(&self, command: &Command) -> Option<Answer> {
        let is_frozen = self.header.is_closed && self.features.is_some();
        match command {
            Command::ClaimWithin { .. }
            | Command::Add { .. }
            | Command::Import { .. }
            | Command::Prepare { .. }
                if self.header.is_closed =>
            {
                Some(Answer::Closed)
            }
            Command::Retry { .. }
            | Command::Cancel { .. }
            | Command::Claim { .. }
            | Command::ClaimIsolated { .. }
            | Command::ClaimSkipping { .. }
                if is_frozen =>
            {
                Some(Answer::Closed)
            }
            Command::Retry { id, .. } => self.prepared.holder_of(id).map(Answer::Locked),
            Command::Cancel { id, .. } => self.prepared.user_of(id).map(Answer::Locked),
            Command::Import { item, replace: true, .. } => {
                self.prepared.user_of(item.id()).map(Answer::Locked)
            }
            Command::Import { item, .. } => self.prepared.holder_of(item.id()).map(Answer::Locked),
            _ => None,
        }
    }

    /// Begins a command of format 6.
    fn use_features(&mut self, now_ms: u64) -> Result<()> {
        self.features_mut().now_ms = now_ms;
        self.extend_index()?;
        self.delete_expired()
    }

    pub(super) fn features_mut(&mut self) -> &mut FeatureState {
        self.features.get_or_insert_default()
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.features.as_ref().map_or(0, |features| features.now_ms)
    }

    fn end_all<'a>(
        &mut self,
        endings: impl Iterator<Item = (&'a Ending, &'a str)>,
    ) -> Result<Answer> {
        let mut has_ended = false;
        for (ending, result) in endings {
            has_ended |= self.end(ending, result)?;
        }
        Ok(if has_ended { Answer::Done } else { Answer::Nothing })
    }

    fn submit(&mut self, tasks: &[QueuedTask], now_ms: u64) -> Answer {
        if self.header.is_closed {
            return Answer::Nothing;
        }
        tasks.iter().for_each(|task| self.enqueue_new(task, now_ms));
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

    /// Puts a task that is due behind those that were submitted before it.
    pub(super) fn enqueue_new(&mut self, task: &QueuedTask, now_ms: u64) {
        match &mut self.features {
            Some(features) if task.due_ms <= now_ms => {
                features.last_order_ms = features.last_order_ms.max(task.due_ms);
                let order = features.last_order_ms.to_be_bytes();
                self.insert_queued(task, task.priority as u8, &order);
            }
            _ => self.enqueue(task, task.due_ms <= now_ms),
        }
    }

    /// A partition with features sorts its ready tasks by age, and any other by their arrival in the list.
    pub(super) fn enqueue(&mut self, task: &QueuedTask, is_due: bool) {
        let list = if is_due { task.priority as u8 } else { LATER };
        let time = task.due_ms.to_be_bytes();
        self.insert_queued(task, list, if is_due && self.features.is_none() { &[] } else { &time });
    }

    fn insert_queued(&mut self, task: &QueuedTask, list: u8, order: &[u8]) {
        let key = self.new_key(list, order);
        self.index.insert(&mut self.lists, &task.id, &key);
        self.lists.insert(key, task.to_bytes());
    }

    pub(super) fn dequeue(&mut self, key: Bytes, id: &str, value_bytes: usize) {
        self.index.remove(&mut self.lists, id, &key);
        self.lists.remove(key, value_bytes);
    }

    /// Removes a task in any state, and leaves its ID reserved.
    pub(super) fn remove(&mut self, key: &Bytes, task: &QueuedTask) -> Result<()> {
        match key[0] {
            RUNNING => self.remove_running(key),
            DEAD => drop(self.lists.take(key)?),
            WAITING => self.remove_waiting(task)?,
            _ => self.dequeue(key.clone(), &task.id, task.to_bytes().len()),
        }
        Ok(())
    }

    pub(super) fn new_key(&mut self, list: u8, order: &[u8]) -> Bytes {
        self.header.last_number += 1;
        [&[list], order, &self.header.last_number.to_be_bytes()].concat().into()
    }

    pub(super) fn find(&self, id: &str) -> Result<Option<Found>> {
        if let Some((key, running)) = self.running.iter().find(|(_, running)| running.id == id) {
            let place = Place::HeldBy(running.claim.worker);
            return Ok(Some((key.clone(), self.running_task(key)?, place)));
        }
        for key in
            index::key_of(&self.lists, id)?.into_iter().chain([dead_key(id), waiting_key(id)])
        {
            let state = match key[0] {
                DEAD => State::Dead,
                LATER => State::Later,
                WAITING => State::Waiting,
                _ => State::Ready,
            };
            if let Some(task) = self.task_at(&key)? {
                return Ok(Some((key, task, Place::Listed(state))));
            }
        }
        Ok(None)
    }

    fn task_at(&self, key: &Bytes) -> Result<Option<QueuedTask>> {
        match key[0] {
            RUNNING if self.running.contains_key(key) => self.running_task(key).map(Some),
            ..=DEAD | WAITING => self.lists.get(key)?.map(decode).transpose(),
            _ => Ok(None),
        }
    }

    fn export(&mut self, after: &[u8]) -> Result<Vec<(Bytes, Option<Item>)>> {
        let (mut budget, mut items) = (PAGE, Vec::new());
        for list in (0..=RUNNING).chain([NAMES, WAITING]) {
            for (key, value) in self.lists.page(list, after, &mut budget)? {
                let item = match list {
                    NAMES => success_in(&key, value)?,
                    RUNNING => {
                        let task = self.stopped_task(&key)?;
                        let task = Box::new(QueuedTask { begun: task.begun - 1, ..task });
                        Some(Item::Task { task, is_dead: false })
                    }
                    _ => Some(Item::Task { task: decode(value)?, is_dead: list == DEAD }),
                };
                items.push((key, item));
            }
        }
        Ok(items)
    }

    pub(super) fn next_due_ms(&mut self) -> Result<Option<u64>> {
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
            features: self.features.as_ref().map(|_| FeatureStatus {
                waiting: self.lists.count(WAITING),
                next_overdue_ms: self
                    .running
                    .values()
                    .filter_map(|running| running.overdue_ms)
                    .min(),
            }),
        })
    }
}

/// In `Space::Meta`.
const HEADER: &[u8] = b"h";
const FEATURES: &[u8] = b"f";
/// How many open transactions a summary names.
const REPORTED_TXNS: usize = 32;

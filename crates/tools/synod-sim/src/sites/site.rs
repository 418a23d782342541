//! [`SimSite`]: a partition, its modelled log, and the oracle's model of it, which change in step.
//!
//! The leader and the model run ahead of the log. Responses leave only when their turn is committed, and a
//! change of leader returns both to the committed state. Replies to commands are checked at once.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use fastrand::Rng;
use synod_redis::sites::SiteError;
use synod_resp::Reply;
use synod_resp::sites::{PartitionStatus, Progress, SiteId, SiteRequest, SiteResponse};
use tokio::sync::oneshot;

use super::oracle::{Command, KEYS, Oracle, SiteModel, State};
use super::partition::{Files, Partition, Turn};

/// A response. A batch comes with the oracle's state of its sender.
pub type Response = (Result<SiteResponse, SiteError>, Option<Box<State>>);

pub struct SimSite {
    pub name: String,
    pub model: SiteModel,
    pub committed: SiteModel,
    /// The site reuses change numbers, so the oracle does not record them.
    pub is_rolled_back: bool,
    partition: Partition,
    wall_clock_ms: u64,
    /// The leader's time in the last committed patch.
    stored_time_ms: u64,
    log: VecDeque<Entry>,
    callers: BTreeMap<u64, oneshot::Sender<Response>>,
}

/// An uncommitted turn.
struct Entry {
    patch: Vec<Bytes>,
    responses: Vec<(oneshot::Sender<Response>, Response)>,
    model: SiteModel,
}

#[derive(Clone)]
pub struct Backup {
    files: Files,
    model: SiteModel,
    stored_time_ms: u64,
}

impl SimSite {
    pub fn new(
        oracle: &mut Oracle,
        name: String,
        batch_rows: usize,
        rng: Rng,
        now_ms: u64,
    ) -> Self {
        let mut site = SimSite {
            name: name.clone(),
            model: SiteModel::default(),
            committed: SiteModel::default(),
            is_rolled_back: false,
            partition: Partition::new((0, 1), batch_rows, rng, now_ms),
            wall_clock_ms: now_ms,
            stored_time_ms: 0,
            log: VecDeque::new(),
            callers: BTreeMap::new(),
        };
        site.ask(oracle, SiteRequest::Name(name));
        site.model.id = site.status(oracle).site;
        site.commit_all(oracle);
        site
    }

    /// Takes effect with the next turn.
    pub fn set_clock(&mut self, wall_clock_ms: u64) {
        self.wall_clock_ms = wall_clock_ms;
    }

    pub fn tick(&mut self, oracle: &mut Oracle) {
        if self.partition.is_due(self.wall_clock_ms) {
            self.run_timers(oracle);
        }
    }

    /// `sent` is the state that came with the batch of a `Merge`.
    pub fn on_request(
        &mut self,
        oracle: &mut Oracle,
        request: &SiteRequest,
        sent: Option<&State>,
        caller: oneshot::Sender<Response>,
    ) {
        // Otherwise it would be open whether keys expire before or after the request.
        if !matches!(request, SiteRequest::Merge(_)) && self.leader_time_ms() != self.model.now_ms {
            self.run_timers(oracle);
        }
        let call = self.partition.send(request.clone());
        self.callers.insert(call, caller);
        let turn = self.turn(oracle);
        let answer = turn.answers.iter().find(|answer| answer.0 == call);
        match (request, answer.map(|answer| Partition::response(answer.1.clone()))) {
            (SiteRequest::Link { link, name, site }, Some(Ok(_))) => {
                oracle.on_link(&mut self.model, *link, name, *site);
            }
            (SiteRequest::Unlink(name), Some(Ok(_))) => oracle.on_unlink(&mut self.model, name),
            (SiteRequest::Merge(batch), Some(Ok(SiteResponse::Cursor(cursor)))) => {
                let sent = sent.expect("the batch was read from a site");
                let staged = KEYS.map(|key| self.partition.has_staged(batch.link, key));
                oracle.on_merge(&mut self.model, batch, sent, cursor, staged);
            }
            _ => {}
        }
        self.append(oracle, turn);
    }

    /// Executes a command, checks its reply, and returns it.
    pub fn execute(&mut self, oracle: &mut Oracle, key: usize, command: Command) -> String {
        let (db, name) = KEYS[key];
        let call = self.partition.send_commands(db, &command.text().replace('$', name));
        let mut turn = self.turn(oracle);
        let reply = command.describe(&Partition::replies(turn.take_answer(call)));
        oracle.on_reply(&mut self.model, key, command, &reply);
        self.append(oracle, turn);
        reply
    }

    /// Executes commands that change no merging key.
    pub fn execute_text(&mut self, oracle: &mut Oracle, db: u32, text: &str) -> Vec<Reply> {
        let call = self.partition.send_commands(db, text);
        let mut turn = self.turn(oracle);
        let replies = Partition::replies(turn.take_answer(call));
        self.append(oracle, turn);
        replies
    }

    pub fn status(&mut self, oracle: &mut Oracle) -> PartitionStatus {
        match self.ask(oracle, SiteRequest::Status) {
            SiteResponse::Status(status) => status,
            other => panic!("{other:?} is no status"),
        }
    }

    pub fn progress(&mut self, oracle: &mut Oracle, origin: SiteId) -> Progress {
        match self.ask(oracle, SiteRequest::Progress(origin)) {
            SiteResponse::Progress(progress) => progress,
            other => panic!("{other:?} is no progress"),
        }
    }

    /// Brings the model to the time of the next turn, which must follow at once.
    pub fn advance_model(&mut self, oracle: &mut Oracle) {
        let now_ms = self.leader_time_ms();
        oracle.on_time(&mut self.model, now_ms);
    }

    pub fn uncommitted_turns(&self) -> usize {
        self.log.len()
    }

    pub fn commit(&mut self, oracle: &mut Oracle, turns: usize) {
        for Entry { patch, responses, model } in self.log.drain(..turns) {
            self.partition.commit(&patch);
            if !patch.is_empty() {
                self.stored_time_ms = model.now_ms;
            }
            if !self.is_rolled_back {
                oracle.on_commit(&model);
            }
            self.committed = model;
            for (caller, response) in responses {
                drop(caller.send(response));
            }
        }
    }

    pub fn change_leader(&mut self, oracle: &mut Oracle) {
        if self.log.iter().any(|entry| !entry.patch.is_empty()) {
            oracle.count("patches_lost");
        }
        self.partition.change_leader(self.wall_clock_ms);
        self.reset_to_committed();
        self.run_timers(oracle);
    }

    pub fn backup(&mut self) -> Backup {
        let (files, model) = (self.partition.copy_files(), self.committed.clone());
        Backup { files, model, stored_time_ms: self.stored_time_ms }
    }

    pub fn restore(&mut self, oracle: &mut Oracle, backup: Backup) {
        self.replace_files(backup, true);
        let call = self.partition.send(SiteRequest::Status);
        let mut turn = self.partition.turn(self.wall_clock_ms);
        let Ok(SiteResponse::Status(status)) = Partition::response(turn.take_answer(call)) else {
            panic!("a restored site has no status")
        };
        let is_new = status.site != self.model.id && status.links.is_empty();
        oracle
            .require(is_new, "site-restore", || format!("the old ID or links remain: {status:?}"));
        self.model.on_restore(status.site);
        self.advance_model(oracle);
        self.append(oracle, turn);
        self.commit_all(oracle);
    }

    pub fn roll_back(&mut self, oracle: &mut Oracle, backup: Backup) {
        self.is_rolled_back = true;
        self.replace_files(backup, false);
        self.run_timers(oracle);
    }

    fn replace_files(&mut self, backup: Backup, is_restore: bool) {
        self.partition.replace_files(backup.files, is_restore, self.wall_clock_ms);
        (self.committed, self.stored_time_ms) = (backup.model, backup.stored_time_ms);
        self.reset_to_committed();
    }

    fn reset_to_committed(&mut self) {
        self.log.clear();
        self.callers.clear();
        self.model = self.committed.clone();
        self.model.now_ms = self.stored_time_ms;
    }

    fn commit_all(&mut self, oracle: &mut Oracle) {
        self.commit(oracle, self.log.len());
        self.committed = self.model.clone();
    }

    fn ask(&mut self, oracle: &mut Oracle, request: SiteRequest) -> SiteResponse {
        let call = self.partition.send(request);
        let mut turn = self.turn(oracle);
        let response = Partition::response(turn.take_answer(call));
        self.append(oracle, turn);
        response.expect("a site does not refuse this request")
    }

    pub fn run_timers(&mut self, oracle: &mut Oracle) {
        let turn = self.turn(oracle);
        self.append(oracle, turn);
    }

    fn turn(&mut self, oracle: &mut Oracle) -> Turn {
        self.advance_model(oracle);
        self.partition.turn(self.wall_clock_ms)
    }

    /// Adds a turn to the log. The model must already have its effects.
    fn append(&mut self, oracle: &mut Oracle, Turn { mut patch, mut answers }: Turn) {
        if !patch.is_empty() {
            let call = self.partition.send(SiteRequest::Progress(0));
            let mut next = self.partition.turn(self.wall_clock_ms);
            if let Ok(SiteResponse::Progress(progress)) =
                Partition::response(next.take_answer(call))
            {
                self.model.last_number = progress.last_number;
            }
            patch.extend(next.patch);
            answers.extend(next.answers);
        } else if answers.is_empty() {
            return;
        }
        let mut responses = Vec::new();
        for (call, answer) in answers {
            let response = Partition::response(answer);
            let state = match &response {
                Ok(SiteResponse::Batch(batch)) => {
                    Some(Box::new(oracle.on_batch(&self.model, batch)))
                }
                _ => None,
            };
            responses.push((
                self.callers.remove(&call).expect("one answer per call"),
                (response, state),
            ));
        }
        self.log.push_back(Entry { patch, responses, model: self.model.clone() });
    }

    /// A leader's time stands still after a small step back of the clock, and follows a large one.
    fn leader_time_ms(&self) -> u64 {
        let is_small_step = self.model.now_ms <= self.wall_clock_ms + MAX_IGNORED_STEP_MS;
        if is_small_step { self.model.now_ms.max(self.wall_clock_ms) } else { self.wall_clock_ms }
    }
}

const MAX_IGNORED_STEP_MS: u64 = 10_000;

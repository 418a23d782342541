//! Connects the partition host (`synod-groups`) to the node's requests, turn and WAL.

use synod_base::{Instant, NodeId, Wire};
use synod_groups::{Readers, Storage, Task};
use synod_request::groups::{Call, CallError, ClusterView, Outcome};

use super::Node;
use crate::effects::{Effects, LogBatch};
use crate::request::{RequestError, RequestToken, Response};

impl Node {
    /// Transfers the leadership of this node's partitions before a shutdown. Call it between turns for as
    /// long as it returns true.
    pub fn leave_groups(&mut self) -> bool {
        self.wake_coordination();
        self.tuner.placement.is_stopping = true;
        self.groups.is_in_use && self.groups.prepare_stop()
    }

    /// Whether a shutdown after [`Node::leave_groups`] would lose writes of asynchronous commit.
    #[must_use]
    pub fn has_unlogged_replies(&self) -> bool {
        self.groups.has_unlogged_replies()
    }

    /// The executor must call `files.sync` on it regularly, on any thread. Until then, what partitions have
    /// written to files stays in the WAL.
    #[must_use]
    pub fn storage(&self) -> Storage {
        self.groups.storage.clone()
    }

    /// Limits the events on their way to watchers, and the partitions' caches and buffers.
    pub fn set_memory(&mut self, memory: synod_base::MemoryBudget) {
        self.state.kv.set_cache_limit(synod_state::kv::Kv::cache_limit_bytes(&memory));
        self.groups.set_memory(memory.clone());
        self.state.txn_reads.memory = memory.clone();
        self.state.hub.set_memory(memory);
    }

    /// Lets the partitions that this node leads answer reads under a lease. Call it before the first turn.
    pub fn set_leader_leases(&mut self, is_on: bool) {
        self.groups.set_leader_leases(is_on);
    }

    /// For reading this node's replicas without a request.
    #[must_use]
    pub fn readers(&self) -> Readers {
        self.groups.readers.clone()
    }

    /// Roughly how much applied data is still in memory, and will go to the engine later.
    #[must_use]
    pub fn unwritten_bytes(&self) -> u64 {
        self.groups.unwritten_bytes()
    }

    /// Appends the tasks that are ready. Call it after a turn, pass the tasks to
    /// [`run_tasks`](crate::run_tasks) on any thread, and return each with [`Node::on_task_done`].
    pub fn take_tasks(&mut self, now: Instant, tasks: &mut Vec<Task>) {
        if self.io.stopped.is_some() {
            return;
        }
        tasks.extend(self.take_install_task(now));
        if self.groups.is_in_use {
            self.groups.take_tasks(now, tasks);
        }
    }

    /// Takes back a task that has run. Its results leave with the next turn.
    pub fn on_task_done(&mut self, now: Instant, mut task: Task) {
        if let Some(attempt) = task.take_coordination_result() {
            self.wake_coordination();
            self.on_install_attempt(now, attempt);
        } else if let Err(reason) = self.groups.on_task_done(now, task) {
            self.stop(reason);
        }
    }

    pub(crate) fn on_call(&mut self, now: Instant, token: RequestToken, node: NodeId, call: Call) {
        if self.io.stopped.is_some() {
            self.reply(token, Err(RequestError::Stopped));
        } else if call == Call::ClusterView {
            let (leads, has_groups) = (self.state.leading.is_some(), self.groups.is_in_use);
            let (protocol, members) = (self.protocol(), self.members());
            let view = Outcome::ClusterView(ClusterView {
                leads,
                has_groups,
                is_behind: self.is_behind(),
                format: self.format(),
                protocol,
                members,
            });
            self.reply(token, Ok((self.header(), Response::Groups(Ok(view)))));
        } else if call == Call::SlowMembers {
            let answer = Outcome::Answer(self.slow_members().to_bytes());
            self.reply(token, Ok((self.header(), Response::Groups(Ok(answer)))));
        } else if let Call::KeyChanges(read) = &call {
            let result = match self.is_installing() {
                true => Err(CallError::Overloaded),
                false => self.state.kv.key_changes(read).or(Err(CallError::UnreadableFile)),
            };
            let result = result.map(|page| Outcome::Answer(page.to_bytes()));
            self.reply(token, Ok((self.header(), Response::Groups(result))));
        } else if let Call::CatalogChanges(since) = call {
            let result = match self.is_installing() {
                true => Ok(None),
                false => self.state.kv.catalog_changes(since).or(Err(CallError::UnreadableFile)),
            };
            let result = result.map(|changes| Outcome::Answer(changes.to_bytes()));
            self.reply(token, Ok((self.header(), Response::Groups(result))));
        } else if let Call::TeamKeyBytes(teams) = &call {
            let sizes = teams.iter().map(|team| self.state.kv.team_bytes(team).unwrap_or(0));
            let answer = Outcome::Answer(Vec::from_iter(sizes).to_bytes());
            self.reply(token, Ok((self.header(), Response::Groups(Ok(answer)))));
        } else if let Call::LimitTeamKeys(limits) = call {
            let io = &mut self.io;
            io.team_key_limits = limits.into_iter().collect();
            io.team_key_ceilings.retain(|team, _| io.team_key_limits.contains_key(team));
            let answer = Outcome::Answer(true.to_bytes());
            self.reply(token, Ok((self.header(), Response::Groups(Ok(answer)))));
        } else if !self.state.applied.members.contains_key(&node) {
            self.reply(token, Ok((self.header(), Response::Groups(Err(CallError::Unreachable)))));
        } else if let Err(reason) = self.groups.on_call(now, token, node, call) {
            self.stop(reason);
        }
    }

    /// Follows the coordination group's part of a turn, and shares its WAL batch if it has added one.
    pub(super) fn turn_groups(
        &mut self,
        now: Instant,
        effects: &mut Effects,
        earlier_batches: usize,
    ) {
        if self.io.stopped.is_none() {
            let is_shared = effects.log.len() > earlier_batches;
            let mut log = match effects.log.pop_if(|_| is_shared) {
                Some(log) => log,
                None => LogBatch { number: self.next_log_number(), ..LogBatch::default() },
            };
            self.groups.set_format(self.format());
            self.groups.meet_coordination_leader(self.consensus.view.leader);
            let members = self.state.applied.members.keys().copied();
            if let Err(reason) = self.groups.turn(now, members, &mut effects.send, &mut log) {
                self.stop(reason);
            }
            self.check_quota();
            self.groups.count_logged(&log.records);
            if is_shared || !log.records.is_empty() || !log.send_after.is_empty() {
                effects.log.push(log);
            }
            self.mark_shared_log(effects);
        }
        if self.io.stopped.is_some() {
            self.groups.abandon_calls();
        }
        let header = self.header();
        let reply = |(token, result)| (token, Ok((header, Response::Groups(result))));
        effects.replies.extend(self.groups.finished(now).map(reply));
    }
}

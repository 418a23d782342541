//! Finds a partition's leader, and retries as long as the request is known not to have been applied.

use std::sync::Arc;
use std::time::Duration;

use synod_base::{GroupId, NodeId, Wire};
use synod_request::groups::{
    Call, CallError, CallResult, ClusterView, LeaderCall, Outcome, is_large_cluster,
};
use synod_request::rows::{Answer, Command, Query, Timed};
use synod_request::{Happened, Reply, Request, Response};
use tokio::time::{Instant, sleep, timeout};

use super::Router;
use crate::error::TableError;
use crate::table::Table;

/// One operation on one table. All its attempts share a deadline.
#[derive(Clone, Copy)]
pub(crate) struct RetryContext<'a> {
    pub(super) router: &'a Router,
    pub(super) name: &'a str,
    pub(super) started_at: Instant,
    /// A write may share its call with others. Its result must be small, because all results share one frame,
    /// and must not be deferred.
    pub(super) may_combine: bool,
}

impl Router {
    pub(crate) fn retry_context<'a>(&'a self, name: &'a str) -> RetryContext<'a> {
        RetryContext { router: self, name, started_at: Instant::now(), may_combine: false }
    }

    pub(crate) async fn call(&self, node: NodeId, call: Call) -> CallResult {
        call_result(self.kv.node().begin(Request::Groups { node, call }).await)
    }

    pub(crate) async fn roster(&self) -> Result<ClusterView, TableError> {
        match self.call(NodeId::NONE, Call::ClusterView).await {
            Ok(Outcome::ClusterView(roster)) => Ok(roster),
            _ => Err(TableError::Unavailable("this node is shutting down or overloaded".into())),
        }
    }
}

impl RetryContext<'_> {
    pub(crate) fn with_new_deadline(self) -> Self {
        RetryContext { started_at: Instant::now(), ..self }
    }

    /// The cached table, loaded on a miss.
    pub(super) async fn table(self) -> Result<Arc<Table>, TableError> {
        let copy = self.router.cache().tables.get(self.name).map(|(_, table)| table.clone());
        match copy {
            Some(table) => Ok(table),
            None => Box::pin(self.router.refresh(self.name)).await,
        }
    }

    /// Sleeps before the next attempt, or fails if the deadline has passed.
    pub(crate) async fn backoff(self, why: &str) -> Result<(), TableError> {
        let spent = self.started_at.elapsed();
        if spent >= RETRY_TIMEOUT {
            return Err(TableError::Unavailable(format!(
                "a partition of table {}: {why}",
                self.name
            )));
        }
        sleep((spent / 4).clamp(MIN_BACKOFF, MAX_BACKOFF)).await;
        Ok(())
    }

    /// A group that the table no longer has answers `Moved`.
    pub(super) async fn write(
        self,
        group: GroupId,
        command: &Command,
    ) -> Result<Answer, TableError> {
        if self.is_queue() {
            return Box::pin(self.decide_in_queue(group, command)).await;
        }
        let at_most_once = matches!(
            command,
            Command::Txn(_)
                | Command::Begin { .. }
                | Command::Prepare { .. }
                | Command::PreparePart { .. }
                | Command::CommitPart(_)
                | Command::InLine(_)
        );
        let time_ms = self.router.request_time_ms(command.needs_time()).await?;
        let call = LeaderCall::Write(Timed::encode(time_ms, command));
        let may_combine = match command.txn() {
            Some(txn) => txn.reads.is_empty(),
            None => matches!(
                command,
                Command::Decide { .. } | Command::CommitAll(_) | Command::Forget(_)
            ),
        };
        RetryContext { may_combine, ..self }.call_rows(group, call, at_most_once).await
    }

    /// Like `write`, answers `Moved` for a group that the table no longer has.
    pub(super) async fn read(self, group: GroupId, query: &Query) -> Result<Answer, TableError> {
        let direct = self.router.read_directly(group, query);
        if let Some(answer) = direct {
            // A caller that reads in a loop must let the other tasks of its thread run.
            tokio::task::coop::consume_budget().await;
            return decode_answer(Some(Outcome::Answer(answer.into())));
        }
        let time_ms = self.router.request_time_ms(query.needs_time()).await?;
        let call = LeaderCall::Read(Timed::encode(time_ms, query));
        self.call_rows(group, call, false).await.map_err(TableError::into_retryable)
    }

    async fn call_rows(
        self,
        group: GroupId,
        call: LeaderCall,
        at_most_once: bool,
    ) -> Result<Answer, TableError> {
        loop {
            let outcome = self.call_leader(group, call.clone(), at_most_once).await?;
            match decode_answer(outcome)? {
                Answer::Expired(rows) => Box::pin(self.delete_expired(group, rows)).await?,
                answer => return Ok(answer),
            }
        }
    }

    /// `None` if no table has the group any more.
    pub(crate) async fn call_leader(
        self,
        group: GroupId,
        call: LeaderCall,
        at_most_once: bool,
    ) -> Result<Option<Outcome>, TableError> {
        let known = self.router.cache().leaders.get(&group).copied();
        let mut search = LeaderSearch { tried: Vec::new(), next: known, found_replica: false };
        loop {
            let node = match search.next.take() {
                Some(node) => node,
                None => match Box::pin(self.candidate(group, &mut search)).await? {
                    Some(node) => node,
                    None => return Ok(None),
                },
            };
            let result = match call.clone() {
                LeaderCall::Write(command) if self.may_combine => {
                    self.router.send_write(node, group, command).await
                }
                call => self.router.call(node, Call::Leader { group, call }).await,
            };
            let error = match result {
                Ok(outcome) => {
                    if known != Some(node) {
                        self.router.cache_mut().leaders.insert(group, node);
                    }
                    return Ok(Some(outcome));
                }
                Err(error) => error,
            };
            search.tried.push(node);
            match error {
                CallError::Unknown
                    if at_most_once || self.started_at.elapsed() >= RETRY_TIMEOUT =>
                {
                    self.router.cache_mut().leaders.remove(&group);
                    return Err(TableError::Unknown(error.to_string()));
                }
                CallError::DiskFull => return Err(TableError::NoRoom),
                CallError::Malformed | CallError::OutdatedNode(_) => {
                    return Err(TableError::Invalid(error.to_string()));
                }
                CallError::NotLeader(named) => {
                    search.found_replica = true;
                    search.next = Some(named).filter(|n| *n != NodeId::NONE && search.is_new(n));
                }
                _ => {}
            }
        }
    }

    /// The next node to try: the group's assigned nodes, then all other members, then again after a
    /// backoff.
    async fn candidate(
        self,
        group: GroupId,
        search: &mut LeaderSearch,
    ) -> Result<Option<NodeId>, TableError> {
        let nodes_in = |table: &Table| {
            table.all_partitions().find(|own| own.group == group).map(|own| own.nodes.clone())
        };
        loop {
            let mut nodes = nodes_in(&*self.table().await?);
            if nodes.is_none() {
                // The cache drops the source of a merge early, while its outbox may still have messages.
                // So only the catalog can tell that a group is gone.
                let (revision, stored) = self.router.read_table(self.name).await?;
                nodes = nodes_in(&stored);
                self.router.cache_table(self.name, revision, stored);
            }
            if nodes.is_none() {
                // Its table may be deleted, and the name reused. Its transactions must still end correctly.
                let found = self.router.read_tables_of(&[group]).await?;
                nodes = found.catalog.tables.iter().find_map(nodes_in);
            }
            let Some(nodes) = nodes else { return Ok(None) };
            if let Some(node) = nodes.into_iter().find(|node| search.is_new(node)) {
                return Ok(Some(node));
            }
            // A replica will name the leader, which saves asking all members during each election.
            if !search.found_replica || !is_large_cluster(self.router.member_count().await) {
                let members = self.router.roster().await?.members;
                if let Some(member) = members.iter().find(|member| search.is_new(&member.id)) {
                    return Ok(Some(member.id));
                }
            }
            self.backoff("its leader is missing, unreachable or overloaded").await?;
            search.tried.clear();
            // An election in the coordination group must not delay the search for a partition's leader.
            if !std::mem::take(&mut search.found_replica)
                || self.started_at.elapsed() > RETRY_TIMEOUT / 2
            {
                drop(timeout(RETRY_TIMEOUT / 4, self.router.refresh(self.name)).await);
            }
        }
    }
}

/// One round of looking for a leader.
struct LeaderSearch {
    tried: Vec<NodeId>,
    next: Option<NodeId>,
    found_replica: bool,
}

impl LeaderSearch {
    fn is_new(&self, node: &NodeId) -> bool {
        !self.tried.contains(node)
    }
}

pub(super) fn call_result(reply: Reply) -> CallResult {
    match reply {
        Ok((_, Response::Groups(result))) => result,
        Err(error) if error.happened() == Happened::No => Err(CallError::Overloaded),
        _ => Err(CallError::Unknown),
    }
}

pub(super) fn decode_answer(outcome: Option<Outcome>) -> Result<Answer, TableError> {
    match outcome {
        None => Ok(Answer::Moved),
        Some(Outcome::Answer(bytes)) => {
            Answer::from_bytes(bytes).map_err(|_| TableError::unexpected())
        }
        Some(_) => Err(TableError::unexpected()),
    }
}

/// No retry starts after this time. It covers two elections and is below the clients' timeout.
const RETRY_TIMEOUT: Duration = Duration::from_secs(4);
const MIN_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(50);

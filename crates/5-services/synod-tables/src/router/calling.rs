//! Reaching a partition's leader, and trying again for as long as it is certain that nothing was done.

use std::sync::Arc;
use std::time::Duration;

use synod_base::{GroupId, NodeId, Wire};
use synod_request::groups::{Call, CallError, CallResult, Duty, Outcome, Roster};
use synod_request::rows::{Answer, Command, Query};
use synod_request::{Happened, Reply, Request, Response};
use tokio::time::{Instant, sleep, timeout};

use super::Router;
use crate::error::TableError;
use crate::table::Table;

/// One piece of work on one table; all its tries share a deadline.
#[derive(Clone, Copy)]
pub(crate) struct Errand<'a> {
    pub(super) router: &'a Router,
    pub(super) name: &'a str,
    pub(super) began: Instant,
}

impl Router {
    pub(crate) fn errand<'a>(&'a self, name: &'a str) -> Errand<'a> {
        Errand { router: self, name, began: Instant::now() }
    }

    pub(crate) async fn call(&self, node: NodeId, call: Call) -> CallResult {
        result_in(self.kv.node().begin(Request::Groups { node, call }).await)
    }

    pub(crate) async fn roster(&self) -> Result<Roster, TableError> {
        match self.call(NodeId::NONE, Call::Roster).await {
            Ok(Outcome::Roster(roster)) => Ok(roster),
            _ => Err(TableError::Unavailable("this node is shutting down or overloaded".into())),
        }
    }
}

impl Errand<'_> {
    /// The same with all its time before it.
    pub(crate) fn anew(self) -> Self {
        Errand { began: Instant::now(), ..self }
    }

    /// As it was last seen.
    pub(super) async fn table(self) -> Result<Arc<Table>, TableError> {
        let copy = self.router.known().tables.get(self.name).map(|(_, table)| table.clone());
        match copy {
            Some(table) => Ok(table),
            None => Box::pin(self.router.refresh(self.name)).await,
        }
    }

    /// Before the next try; an error when the time is over.
    pub(crate) async fn pause(self, why: &str) -> Result<(), TableError> {
        let spent = self.began.elapsed();
        if spent >= PATIENCE {
            return Err(TableError::Unavailable(format!(
                "a partition of table {}: {why}",
                self.name
            )));
        }
        sleep((spent / 4).clamp(LEAST_PAUSE, LONGEST_PAUSE)).await;
        Ok(())
    }

    /// A group that the table no longer has answers `Moved`.
    pub(super) async fn write(
        self,
        group: GroupId,
        command: &Command,
    ) -> Result<Answer, TableError> {
        let is_once =
            matches!(command, Command::Txn(_) | Command::Begin { .. } | Command::Prepare { .. });
        answer(self.lead(group, Duty::Write(command.to_bytes()), is_once).await?)
    }

    /// Likewise.
    pub(super) async fn read(self, group: GroupId, query: &Query) -> Result<Answer, TableError> {
        let outcome = self.lead(group, Duty::Read(query.to_bytes()), false).await;
        answer(outcome.map_err(TableError::harmless)?)
    }

    /// `None` if the table no longer has the group.
    pub(crate) async fn lead(
        self,
        group: GroupId,
        duty: Duty,
        is_once: bool,
    ) -> Result<Option<Outcome>, TableError> {
        let known = self.router.known().leaders.get(&group).copied();
        let mut search = Search { tried: Vec::new(), next: known, met_replica: false };
        loop {
            let node = match search.next.take() {
                Some(node) => node,
                None => match Box::pin(self.candidate(group, &mut search)).await? {
                    Some(node) => node,
                    None => return Ok(None),
                },
            };
            let error =
                match self.router.call(node, Call::Leader { group, duty: duty.clone() }).await {
                    Ok(outcome) => {
                        if known != Some(node) {
                            self.router.known().leaders.insert(group, node);
                        }
                        return Ok(Some(outcome));
                    }
                    Err(error) => error,
                };
            search.tried.push(node);
            match error {
                CallError::Unknown if is_once || self.began.elapsed() >= PATIENCE => {
                    self.router.known().leaders.remove(&group);
                    return Err(TableError::Unknown(error.to_string()));
                }
                CallError::DiskFull => return Err(TableError::NoRoom),
                CallError::Malformed => return Err(TableError::Invalid(error.to_string())),
                CallError::NotLeader(named) => {
                    search.met_replica = true;
                    search.next = Some(named).filter(|n| *n != NodeId::NONE && search.is_new(n));
                }
                _ => {}
            }
        }
    }

    /// Where the group belongs, then all other members; after those, a pause.
    async fn candidate(
        self,
        group: GroupId,
        search: &mut Search,
    ) -> Result<Option<NodeId>, TableError> {
        let nodes_in = |table: &Table| {
            table.all_partitions().find(|own| own.group == group).map(|own| own.nodes.clone())
        };
        loop {
            let nodes = match nodes_in(&*self.table().await?) {
                Some(nodes) => nodes,
                None => match nodes_in(&*self.router.refresh(self.name).await?) {
                    Some(nodes) => nodes,
                    None => return Ok(None),
                },
            };
            let members = self.router.roster().await?.members.into_iter().map(|member| member.id);
            if let Some(node) = nodes.into_iter().chain(members).find(|node| search.is_new(node)) {
                return Ok(Some(node));
            }
            self.pause("its leader is missing, unreachable or overloaded").await?;
            search.tried.clear();
            // An election of coordination must not hold up that of a partition.
            if !std::mem::take(&mut search.met_replica) || self.began.elapsed() > PATIENCE / 2 {
                drop(timeout(PATIENCE / 4, self.router.refresh(self.name)).await);
            }
        }
    }
}

/// One round of looking for a leader.
struct Search {
    tried: Vec<NodeId>,
    next: Option<NodeId>,
    met_replica: bool,
}

impl Search {
    fn is_new(&self, node: &NodeId) -> bool {
        !self.tried.contains(node)
    }
}

pub(super) fn result_in(reply: Reply) -> CallResult {
    match reply {
        Ok((_, Response::Groups(result))) => result,
        Err(error) if error.happened() == Happened::No => Err(CallError::Overloaded),
        _ => Err(CallError::Unknown),
    }
}

pub(super) fn answer(outcome: Option<Outcome>) -> Result<Answer, TableError> {
    match outcome {
        None => Ok(Answer::Moved),
        Some(Outcome::Answer(bytes)) => {
            Answer::from_bytes(bytes).map_err(|_| TableError::unexpected())
        }
        Some(_) => Err(TableError::unexpected()),
    }
}

/// No new try begins after so long: more than two elections, less than clients wait.
const PATIENCE: Duration = Duration::from_secs(4);
const LEAST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

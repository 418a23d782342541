//! Changes how groups are replicated: the coordination group's protocol, and a table's protocol and number
//! of replicas. A table's change is only recorded here. The reconciler applies it to each partition.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use synod_base::{ConsensusProtocol, NodeId};
use synod_client::ClientError;
use synod_request::groups::{Call, CallError, ClusterView, Outcome, PartitionKind};
use synod_request::{Member, Request, Response};
use tokio::time::{Instant, sleep, timeout};

use super::Router;
use super::records::{Records, SURVEY_TIMEOUT};
use crate::consensus::{ConsensusReport, TableConsensus, TableProtocols};
use crate::error::{TableError, ensure};
use crate::overview::Overview;
use crate::table::TableChange;

#[doc(hidden)]
impl Router {
    pub(super) async fn set_coordination_protocol(
        &self,
        protocol: ConsensusProtocol,
    ) -> Result<(), TableError> {
        let reply = self.kv.node().request(Request::SetConsensus(protocol)).await;
        match reply.map_err(ClientError::Request)?.1 {
            Response::Consensus(_) => Ok(()),
            Response::ConsensusRefused(why) => Err(TableError::Invalid(why.to_string())),
            _ => Err(TableError::unexpected()),
        }
    }

    pub(super) async fn alter(&self, name: &str, change: TableChange) -> Result<(), TableError> {
        if let Some(protocol) = change.consensus {
            let (table, _, current) = self.read_definition(name).await?;
            if protocol != current {
                self.check_support(&table.name, protocol, &self.roster().await?).await?;
            }
        }
        let edited = self.edit_records(|Records { catalog, protocols, .. }, members| {
            if let Some(replicas) = change.replicas {
                catalog.set_replicas(name, replicas, members)?;
            }
            let table = catalog.table(name)?;
            if let Some(protocol) = change.consensus.filter(|new| *new != protocols.of(table)) {
                // All initial replicas of a new partition must be created with the same protocol.
                table.check_settled()?;
                protocols.set(table, protocol);
            }
            Ok(())
        });
        edited.await
    }

    /// Refuses a protocol unless every member is known to support it, since any may get a replica.
    pub(super) async fn check_support(
        &self,
        table: &str,
        protocol: ConsensusProtocol,
        view: &ClusterView,
    ) -> Result<(), TableError> {
        if protocol == ConsensusProtocol::Raft || protocol == view.protocol {
            return Ok(());
        }
        self.probe_members(&format!("table {table} cannot use {protocol}"), protocol, view).await
    }

    /// Fails, with `refusal` and the reason, unless every member is known to be newer than `26bc4fb`.
    pub async fn check_versions(&self, refusal: &str) -> Result<(), TableError> {
        // That is the last release without Paxos.
        self.probe_members(refusal, ConsensusProtocol::Paxos, &self.roster().await?).await
    }

    /// Whether this node leads the coordination group, as far as it knows.
    pub async fn is_coordination_leader(&self) -> Result<bool, TableError> {
        Ok(self.roster().await?.leads)
    }

    async fn probe_members(
        &self,
        refusal: &str,
        protocol: ConsensusProtocol,
        view: &ClusterView,
    ) -> Result<(), TableError> {
        let check = async |member: &Member| {
            let (name, result) = (&member.name, self.probe(member.id, protocol).await);
            ensure(result.is_ok(), || {
                let why = match result {
                    Err(CallError::OutdatedNode(_)) => "runs an older version of Synod. Upgrade it",
                    _ => "is unreachable, so its version is unknown. Start or remove it",
                };
                format!("{refusal}: member {name} {why}, and try again")
            })
        };
        let started = view.members.iter().filter(|member| !member.name.is_empty());
        let checks: Vec<_> = started.map(check).collect();
        try_join_all(checks).await.map(drop)
    }

    /// Asks a node to create no groups, which fails if it does not know the protocol.
    pub(super) async fn probe(
        &self,
        node: NodeId,
        protocol: ConsensusProtocol,
    ) -> Result<(), CallError> {
        let call = Call::Create { kind: PartitionKind::ROWS, protocol, groups: Vec::new() };
        let deadline = Instant::now() + SURVEY_TIMEOUT;
        loop {
            match self.call(node, call.clone()).await {
                // Before the first table, hosts have not heard of each other.
                Err(CallError::Unreachable) if Instant::now() < deadline => {
                    sleep(PROBE_INTERVAL).await;
                }
                result => return result.map(drop),
            }
        }
    }

    pub(super) async fn consensus_report(&self) -> Result<ConsensusReport, TableError> {
        let (overview, desired) = self.collect_overview().await?;
        let tables = self.table_consensus(&overview, &desired).await;
        Ok(ConsensusReport { coordination: self.roster().await?.protocol, tables })
    }

    /// Asks the nodes that responded to the overview which protocols their replicas run.
    pub(crate) async fn table_consensus(
        &self,
        overview: &Overview,
        desired: &TableProtocols,
    ) -> Vec<TableConsensus> {
        let ask = |node| async move {
            match timeout(SURVEY_TIMEOUT, self.call(node, Call::Protocols)).await {
                Ok(Ok(Outcome::Protocols(groups))) => Some((node, groups)),
                _ => None,
            }
        };
        let asked: Vec<_> = overview.surveys.iter().map(|(node, _)| ask(*node)).collect();
        let running: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        desired.compare(overview, &running)
    }
}

const PROBE_INTERVAL: Duration = Duration::from_millis(50);

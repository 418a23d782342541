//! Changes how groups are replicated: the coordination group's protocol, and a table's protocol and number
//! of replicas. A table's change is only recorded here. The reconciler applies it to each partition.

use futures_util::future::join_all;
use synod_base::ConsensusProtocol;
use synod_client::ClientError;
use synod_request::groups::{Call, ClusterView, Outcome};
use synod_request::{Request, Response};
use tokio::time::timeout;

use super::Router;
use super::records::{Records, SURVEY_TIMEOUT};
use crate::consensus::{ConsensusReport, TableConsensus, TableProtocols};
use crate::error::TableError;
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
            let (.., current) = self.read_definition(name).await?;
            if protocol != current {
                self.check_support(protocol, &self.roster().await?).await?;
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
        protocol: ConsensusProtocol,
        view: &ClusterView,
    ) -> Result<(), TableError> {
        if protocol == ConsensusProtocol::Raft || protocol == view.protocol {
            return Ok(());
        }
        self.check_versions(&format!("cannot use {protocol}")).await
    }

    /// Whether this node leads the coordination group, as far as it knows.
    pub async fn is_coordination_leader(&self) -> Result<bool, TableError> {
        Ok(self.roster().await?.leads)
    }

    pub(super) async fn consensus_report(&self) -> Result<ConsensusReport, TableError> {
        let (mut overview, desired) = self.collect_overview().await?;
        overview.catalog.tables.retain(|table| !table.is_deleted());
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

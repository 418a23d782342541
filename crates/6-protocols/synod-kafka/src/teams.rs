//! Finds and deletes the consumer groups and transactional IDs of a team.

use synod_base::teams::owner;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::ListedGroup;
use synod_topic_coordinator::{Call, Transaction};

use crate::broker::{Broker, or_empty};

/// The IDs that the coordinator has with a team's prefix, and those of the jobs that write to its topics.
#[derive(Debug)]
pub struct TeamIds {
    pub groups: Vec<String>,
    pub txns: Vec<String>,
}

#[doc(hidden)]
impl Broker {
    /// It does not create the coordinator.
    pub async fn ids_of_team(&self, team: &str) -> Result<TeamIds, ErrorCode> {
        let groups: Vec<ListedGroup> = or_empty(self.coordinate(Call::ListGroups).await)?;
        let txns: Vec<Transaction> = or_empty(self.coordinate(Call::ListTxns(None)).await)?;
        let is_own = |id: &String| {
            owner(id.strip_prefix("synod-jobs/").unwrap_or(id).as_bytes()) == Some(team)
        };
        Ok(TeamIds {
            groups: groups.into_iter().map(|group| group.group_id).filter(is_own).collect(),
            txns: txns.into_iter().map(|txn| txn.id).filter(is_own).collect(),
        })
    }

    /// An ID with an open transaction stays until that has been aborted, so list them again afterwards.
    pub async fn forget_ids(&self, TeamIds { groups, txns }: TeamIds) -> Result<(), ErrorCode> {
        let groups = groups.chunks(IDS_PER_CALL).map(|some| (some.to_vec(), Vec::new()));
        let txns = txns.chunks(IDS_PER_CALL).map(|some| (Vec::new(), some.to_vec()));
        for (groups, txns) in Vec::from_iter(groups.chain(txns)) {
            self.coordinate::<bool>(Call::Forget { groups, txns }).await?;
        }
        Ok(())
    }
}

/// The longest IDs then take 1 MiB.
const IDS_PER_CALL: usize = 32;

//! Whether all members run format 4. None can go back, so one that is down counts as it was last seen.
//! A record keeps the answer for learners, and across restarts.

use futures_util::future::try_join_all;
use synod_base::ConsensusProtocol;
use synod_client::Kv;
use synod_request::Member;
use synod_request::groups::{Call, LEDGER_KEY};
use synod_request::kv::Change;

use super::Router;
use crate::error::TableError;

#[doc(hidden)]
impl Router {
    /// Asks every member, unless this node knows. False if one is older or does not respond.
    pub async fn are_members_upgraded(&self) -> bool {
        let Ok(view) = self.roster().await else { return false };
        if view.has_seen_all_upgraded {
            return true;
        }
        let ask = async |member: &Member| {
            self.probe(member.id, ConsensusProtocol::Paxos).await?;
            // This call came with format 4, and is not sent to an older node.
            self.call(member.id, Call::Quarantines).await
        };
        let calls = Vec::from_iter(view.members.iter().map(ask));
        !calls.is_empty() && try_join_all(calls).await.is_ok()
    }

    /// Fails unless all members run format 4, which `feature` (a plural) needs. Success is cached.
    pub async fn require_upgrade(&self, feature: &str) -> Result<(), TableError> {
        if self.cache().is_upgraded {
            return Ok(());
        }
        if !Box::pin(self.is_upgrade_recorded()).await {
            if !Box::pin(self.are_members_upgraded()).await {
                return Err(TableError::Unavailable(format!(
                    "{feature} need this version of Synod on all members, and one of them is \
                     older or does not respond"
                )));
            }
            // If this fails, the reconciler records it.
            drop(Box::pin(self.record_upgrade()).await);
        }
        self.cache().is_upgraded = true;
        Ok(())
    }

    /// Whether any node has called [`Router::record_upgrade`].
    pub async fn is_upgrade_recorded(&self) -> bool {
        self.kv.get(UPGRADE_KEY).await.is_ok_and(|(_, record)| record.is_some())
    }

    /// Returns whether the record exists now. A single node needs none.
    pub async fn record_upgrade(&self) -> Result<bool, TableError> {
        if self.roster().await?.members.len() == 1 {
            return Ok(false);
        } else if self.is_upgrade_recorded().await {
            return Ok(true);
        }
        self.put_marker(UPGRADE_KEY.into()).await
    }

    /// Stores an empty key in the catalog. Returns false if there is no catalog.
    pub(super) async fn put_marker(&self, key: String) -> Result<bool, TableError> {
        // Only a transaction that compares the ledger may write to the catalog. A comparison of its last
        // change would fail whenever the catalog changes meanwhile, as it does when a table has started.
        let (_, Some(ledger)) = self.kv.get(LEDGER_KEY).await? else { return Ok(false) };
        let change = Change::new().if_created_at(LEDGER_KEY, ledger.create_revision);
        Ok(self.kv.txn(change.put(key, "").into_txn()).await?.1.succeeded)
    }
}

const UPGRADE_KEY: &str = "synod/tables/.format/4";

#[cfg(test)]
mod tests {
    use synod_base::Revision;
    use synod_client::{Inbound, NodeHandle};
    use synod_request::kv::{
        Command, CommandResult, CompareTarget, KeyValue, RangeResult, TxnResult,
    };
    use synod_request::{Header, Request, Response};

    use super::*;

    /// A node whose ledger changes before every request.
    fn node_with_a_busy_catalog() -> NodeHandle {
        let (node, mut inbox) = NodeHandle::new(1);
        let mut ledger = KeyValue { create_revision: Revision(1), ..KeyValue::default() };
        tokio::spawn(async move {
            while let Some(Inbound::Request(request, reply)) = inbox.recv().await {
                ledger.mod_revision.0 += 1;
                let response = if let Request::Write(Command::Txn(txn)) = request {
                    let current = [
                        CompareTarget::Create(ledger.create_revision),
                        CompareTarget::Mod(ledger.mod_revision),
                    ];
                    let succeeded = txn.compare.iter().all(|own| current.contains(&own.target));
                    Response::Write(CommandResult::Txn(TxnResult { succeeded, responses: vec![] }))
                } else {
                    Response::Range(RangeResult {
                        kvs: vec![ledger.clone()],
                        more: false,
                        count: 1,
                    })
                };
                drop(reply.send(Ok((Header::default(), response))));
            }
        });
        node
    }

    #[tokio::test]
    async fn a_marker_is_stored_while_the_catalog_changes() {
        let router = Router::new(node_with_a_busy_catalog());
        assert_eq!(router.put_marker(UPGRADE_KEY.into()).await, Ok(true));
    }
}

//! The way to the partitions of Redis's data.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::{GroupId, NodeId};
use synod_request::Request;
use synod_request::groups::{Call, CallError, Duty, Outcome};

use super::Router;
use super::calling::result_in;
use crate::error::{TableError, demand};
use crate::table::{REDIS_TABLE, Scheme, Table};

impl Router {
    /// Their table, as it was last seen or as it is now.
    pub async fn keyspace(&self, anew: bool) -> Result<Arc<Table>, TableError> {
        let mut table = self.errand(REDIS_TABLE).table().await?;
        if anew || !is_theirs(&table) {
            table = Box::pin(self.refresh(REDIS_TABLE)).await?;
        }
        let taken = || {
            format!(
                "the table name {REDIS_TABLE} is needed for Redis keys, but a regular table \
                 already uses it"
            )
        };
        demand(is_theirs(&table), taken).map(|()| table)
    }

    /// The same, if it has been seen.
    #[must_use]
    pub fn last_keyspace(&self) -> Option<Arc<Table>> {
        self.known()
            .tables
            .get(REDIS_TABLE)
            .map(|(_, table)| table.clone())
            .filter(|table| is_theirs(table))
    }

    /// Who has last answered as the leader of this group.
    #[must_use]
    pub fn last_leader(&self, group: GroupId) -> Option<NodeId> {
        self.known().leaders.get(&group).copied()
    }

    /// The answer of a partition's leader. Nothing is sent again that may have arrived.
    pub async fn serve(&self, group: GroupId, call: Bytes) -> Result<Bytes, TableError> {
        // Nearly always the last leader answers, and no search has to be set up.
        if let Some(node) = self.last_leader(group) {
            let reply = self.kv.node().begin(Request::Groups {
                node,
                call: Call::Leader { group, duty: Duty::Serve(call.clone()) },
            });
            match result_in(reply.await) {
                Ok(Outcome::Answer(answer)) => return Ok(answer),
                Ok(_) | Err(CallError::Unknown) => {
                    self.known().leaders.remove(&group);
                    return Err(TableError::Unknown(CallError::Unknown.to_string()));
                }
                Err(_) => {}
            }
        }
        match Box::pin(self.errand(REDIS_TABLE).lead(group, Duty::Serve(call), true)).await? {
            Some(Outcome::Answer(answer)) => Ok(answer),
            Some(_) => Err(TableError::unexpected()),
            None => Err(TableError::NoSuchTable(REDIS_TABLE.into())),
        }
    }
}

fn is_theirs(table: &Table) -> bool {
    matches!(table.settings.scheme, Scheme::Slots(_))
}

//! Routing to the partitions of the Redis tables: the shared one, and one for each team.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::{GroupId, NodeId, Wire};
use synod_request::Request;
use synod_request::groups::{Call, CallError, LeaderCall, Outcome};
use tokio::time::Instant;

use super::Router;
use super::retry::call_result;
use crate::error::{TableError, ensure};
use crate::table::{REDIS_TABLE, Scheme, Table};

#[doc(hidden)]
impl Router {
    /// The shared Redis table, from the cache unless `refresh` is set.
    pub async fn keyspace(&self, refresh: bool) -> Result<Arc<Table>, TableError> {
        self.keyspace_named(REDIS_TABLE, refresh).await
    }

    /// A Redis table, from the cache unless `refresh` is set.
    pub async fn keyspace_named(
        &self,
        name: &str,
        refresh: bool,
    ) -> Result<Arc<Table>, TableError> {
        let mut table = self.retry_context(name).table().await?;
        if refresh || !is_redis_table(&table) {
            table = Box::pin(self.refresh(name)).await?;
        }
        let taken = || {
            format!(
                "the table name {name} is needed for Redis keys, but a regular table already uses it"
            )
        };
        ensure(is_redis_table(&table), taken).map(|()| table)
    }

    /// The shared Redis table, if it is cached.
    #[must_use]
    pub fn last_keyspace(&self) -> Option<Arc<Table>> {
        self.last_keyspace_named(REDIS_TABLE)
    }

    /// A Redis table, if it is cached.
    #[must_use]
    pub fn last_keyspace_named(&self, name: &str) -> Option<Arc<Table>> {
        self.cache()
            .tables
            .get(name)
            .map(|(_, table)| table.clone())
            .filter(|table| is_redis_table(table))
    }

    /// Creates a Redis table with one partition.
    pub async fn create_keyspace(&self, name: &str) -> Result<(), TableError> {
        self.create(name, Scheme::Slots(1).into(), None).await
    }

    /// The cached leader of this group.
    #[must_use]
    pub fn last_leader(&self, group: GroupId) -> Option<NodeId> {
        self.cache().leaders.get(&group).copied()
    }

    /// Like `interrupt_in`, for the shared Redis table.
    pub async fn interrupt(&self, group: GroupId) -> Result<bool, TableError> {
        self.interrupt_in(REDIS_TABLE, group).await
    }

    /// Stops the script that a partition has been running for some time. Returns whether there was one.
    pub async fn interrupt_in(&self, table: &str, group: GroupId) -> Result<bool, TableError> {
        let outcome = self.retry_context(table).call_leader(group, LeaderCall::Interrupt, true);
        Ok(outcome.await? == Some(Outcome::Answer(true.to_bytes())))
    }

    /// Whether a partition refuses commands because of a script. `None` if it never does, or cannot tell.
    pub async fn is_busy(&self, table: &str, group: GroupId) -> Option<bool> {
        match self.retry_context(table).call_leader(group, LeaderCall::IsBusy, true).await {
            Ok(Some(Outcome::Answer(answer))) => Wire::from_bytes(answer).ok()?,
            _ => None,
        }
    }

    /// Like `serve_in`, for the shared Redis table.
    pub async fn serve(&self, group: GroupId, call: Bytes) -> Result<Bytes, TableError> {
        self.serve_in(REDIS_TABLE, None, group, call).await
    }

    /// Calls a partition's leader. Never resends a call that may have arrived. The timeout of the search for
    /// a leader counts from `started_at`, if it is given.
    pub async fn serve_in(
        &self,
        table: &str,
        started_at: Option<Instant>,
        group: GroupId,
        call: Bytes,
    ) -> Result<Bytes, TableError> {
        // Nearly always the last leader answers, and no search has to be set up.
        if let Some(node) = self.last_leader(group) {
            let reply = self.kv.node().begin(Request::Groups {
                node,
                call: Call::Leader { group, call: LeaderCall::Execute(call.clone()) },
            });
            match call_result(reply.await) {
                Ok(Outcome::Answer(answer)) => return Ok(answer),
                Ok(_) | Err(CallError::Unknown) => {
                    self.cache_mut().leaders.remove(&group);
                    return Err(TableError::Unknown(CallError::Unknown.to_string()));
                }
                Err(_) => {}
            }
        }
        let mut context = self.retry_context(table);
        context.started_at = started_at.unwrap_or(context.started_at);
        match Box::pin(context.call_leader(group, LeaderCall::Execute(call), true)).await? {
            Some(Outcome::Answer(answer)) => Ok(answer),
            Some(_) => Err(TableError::unexpected()),
            None => Err(TableError::NoSuchTable(table.into())),
        }
    }
}

fn is_redis_table(table: &Table) -> bool {
    matches!(table.settings.scheme, Scheme::Slots(_))
}

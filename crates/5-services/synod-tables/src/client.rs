//! [`Tables`]: the client interface for tables, embedded or remote.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_base::{ConsensusProtocol, GroupId, Wire};
use synod_request::repair::Loss;
use synod_request::rows::{ExpiringValue, IndexDefinition, Key, Page, Span, Txn, TxnResult};

use crate::ask::{Ask, Reply};
use crate::catalog::SiteChange;
use crate::consensus::ConsensusReport;
use crate::deletion::DeletedTable;
use crate::error::TableError;
use crate::function::TxnScope;
use crate::index::{Index, IndexCall, IndexPage, IndexScan};
use crate::overview::Overview;
use crate::router::QuarantinedReplica;
use crate::scan::Scan;
use crate::table::{Settings, Table, TableChange};
use crate::transaction::{Transaction, TransactionResult};

type Result<T> = std::result::Result<T, TableError>;

/// Any implementation of [`Tables`], for code that should be compiled only once.
pub(crate) trait DynTables: Send + Sync {
    fn ask_boxed(&self, ask: Ask) -> BoxFuture<'_, Result<Reply>>;
    fn commit_boxed(&self, txn: Transaction) -> BoxFuture<'_, Result<TransactionResult>>;
}

impl<T: Tables> DynTables for T {
    fn ask_boxed(&self, ask: Ask) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(self.ask(ask))
    }

    fn commit_boxed(&self, txn: Transaction) -> BoxFuture<'_, Result<TransactionResult>> {
        Box::pin(self.commit_transaction(txn))
    }
}

/// Strictly serializable access to rows. No implementation resends a write whose outcome is unknown. The
/// method names differ from those of `Kv`, because one client implements both.
pub trait Tables: Clone + Send + Sync + 'static {
    /// Sends a request. All other methods are built on this one.
    #[doc(hidden)]
    fn ask(&self, ask: Ask) -> impl Future<Output = Result<Reply>> + Send;

    /// The value of a row.
    fn get_row(
        &self,
        table: &str,
        key: impl Into<Key>,
    ) -> impl Future<Output = Result<Option<Bytes>>> + Send {
        let result = self.transact(table, Txn::default().get(key));
        async { Ok(result.await?.values.pop().flatten()) }
    }

    /// The value of a row, and when it expires.
    fn get_row_with_deadline(
        &self,
        table: &str,
        key: impl Into<Key>,
    ) -> impl Future<Output = Result<Option<ExpiringValue>>> + Send {
        let key: Key = key.into();
        let result = self.transact(table, Txn::default().get(key.clone()).get(key.deadline_key()));
        async {
            let values = <[_; 2]>::try_from(result.await?.values);
            let [value, deadline] = values.map_err(|_| TableError::unexpected())?;
            let deadline_ms = deadline.map(u64::from_bytes).transpose();
            let deadline_ms = deadline_ms.map_err(|_| TableError::unexpected())?;
            Ok(value.map(|value| ExpiringValue::new(value, deadline_ms)))
        }
    }

    /// Writes a row.
    fn put_row(
        &self,
        table: &str,
        key: impl Into<Key>,
        value: impl Into<Bytes>,
    ) -> impl Future<Output = Result<()>> + Send {
        let result = self.transact(table, Txn::default().put(key, value));
        async { result.await.map(drop) }
    }

    /// Writes a row that expires after this time.
    fn put_row_with_ttl(
        &self,
        table: &str,
        key: impl Into<Key>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> impl Future<Output = Result<()>> + Send {
        let key: Key = key.into();
        let txn = Transaction::default().put(table, key.clone(), value).expire(table, key, ttl);
        let result = self.commit_transaction(txn);
        async { result.await.map(drop) }
    }

    /// Deletes a row, if it is there.
    fn delete_row(
        &self,
        table: &str,
        key: impl Into<Key>,
    ) -> impl Future<Output = Result<()>> + Send {
        let result = self.transact(table, Txn::default().delete(key));
        async { result.await.map(drop) }
    }

    /// Runs a transaction atomically.
    fn transact(&self, table: &str, txn: Txn) -> impl Future<Output = Result<TxnResult>> + Send {
        async move {
            match self.ask(Ask::Txn { table: table.into(), txn }).await? {
                Reply::Txn(result) => Ok(result),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Runs a transaction over any tables, with its records and tasks. After `Unavailable` or `Unknown`, one
    /// with a request ID can be sent again.
    fn commit_transaction(
        &self,
        txn: Transaction,
    ) -> impl Future<Output = Result<TransactionResult>> + Send {
        // A single step that can fail need not be named by the node.
        let wants_failed_step = txn.fallible_steps().nth(1).is_some()
            || txn.tasks.iter().any(|(_, task)| task.requires_new);
        let wants_task_ids = txn.has_named_tasks() || !txn.cancellations.is_empty();
        let only = txn.fallible_steps().next().filter(|_| !wants_failed_step).map(|own| own.1);
        let (finish, checked) = (txn.finished_task().cloned(), txn.check_run_starts());
        let ask = Ask::commit(Transaction { wants_failed_step, wants_task_ids, ..txn });
        async move {
            checked?;
            let result = match self.ask(ask).await? {
                Reply::Commit(result) => result,
                Reply::Txn(result) => TransactionResult::of_plain(result),
                _ => return Err(TableError::unexpected()),
            };
            if let Some(finish) = finish.filter(|_| result.succeeded) {
                finish.on_committed();
            }
            let failed = result.failed.or(only).filter(|_| !result.succeeded);
            Ok(TransactionResult { failed, ..result })
        }
    }

    /// Runs a function that reads and writes rows of any tables as one transaction. If a row that it has
    /// read changes before the commit, it runs again, for up to 30 seconds. So it should have no other
    /// effects. If it returns an error, nothing is written.
    ///
    /// ```
    /// # use synod_tables::{TableError, Tables};
    /// # async fn sell(tables: impl Tables) -> Result<bool, TableError> {
    /// tables.transact_with(|txn| async move {
    ///     let Some(customer) = txn.get("holds", "seat-7").await? else { return Ok(false) };
    ///     txn.delete("holds", "seat-7");
    ///     txn.put("tickets", "seat-7", customer);
    ///     Ok(true)
    /// }).await
    /// # }
    /// ```
    fn transact_with<T, E, F>(
        &self,
        function: impl FnMut(TxnScope) -> F + Send,
    ) -> impl Future<Output = std::result::Result<T, E>> + Send
    where
        T: Send,
        E: From<TableError> + Send,
        F: Future<Output = std::result::Result<T, E>> + Send,
    {
        crate::function::run(Arc::new(self.clone()), None, function)
    }

    /// Like [`transact_with`](Self::transact_with), but for an hour only one function with this request ID
    /// can write. The others fail with [`TableError::AlreadyCommitted`], whatever they return.
    fn transact_once<T, E, F>(
        &self,
        request_id: &str,
        function: impl FnMut(TxnScope) -> F + Send,
    ) -> impl Future<Output = std::result::Result<T, E>> + Send
    where
        T: Send,
        E: From<TableError> + Send,
        F: Future<Output = std::result::Result<T, E>> + Send,
    {
        crate::function::run(Arc::new(self.clone()), Some(request_id), function)
    }

    /// Returns the first rows of a span in key order: at most `limit`, and possibly fewer even if
    /// [`Page::next`] is set. A scan is not a snapshot across partitions.
    fn scan(
        &self,
        table: &str,
        span: Span,
        limit: u32,
    ) -> impl Future<Output = Result<Page>> + Send {
        async move {
            match self.ask(Ask::Scan { table: table.into(), span, limit }).await? {
                Reply::Page(page) => Ok(page),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Returns one page of a [`Scan`]. While [`Page::next`] is set, continue with [`Scan::cursor`].
    fn scan_rows(&self, table: &str, scan: &Scan) -> impl Future<Output = Result<Page>> + Send {
        async move { scan.run(self, table).await }
    }

    /// Returns one page of an [`IndexScan`]. While [`IndexPage::next`] is set, continue with
    /// [`IndexScan::cursor`]. A scan is not a snapshot.
    fn scan_index(
        &self,
        table: &str,
        scan: &IndexScan,
    ) -> impl Future<Output = Result<IndexPage>> + Send {
        async move {
            let call = IndexCall::Scan(Box::new(scan.clone()));
            match self.ask(Ask::Index { table: table.into(), call }).await? {
                Reply::IndexPage(page) => Ok(page),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Indexes a table's JSON rows by these fields, such as `owner` or `/address/city`, and waits for the
    /// build. That continues without the caller. A repetition with the same fields only waits.
    fn create_index(
        &self,
        table: &str,
        name: &str,
        fields: &[&str],
    ) -> impl Future<Output = Result<()>> + Send {
        let fields = fields.iter().map(|&field| field.into()).collect();
        create_index_and_wait(self, table, IndexDefinition { name: name.into(), fields })
    }

    /// Deletes an index. Its entries are removed in the background.
    fn remove_index(&self, table: &str, name: &str) -> impl Future<Output = Result<()>> + Send {
        let ask = Ask::Index { table: table.into(), call: IndexCall::Delete(name.into()) };
        async move { self.ask(ask).await.map(drop) }
    }

    /// Returns a table's indexes, sorted by name.
    fn list_indexes(&self, table: &str) -> impl Future<Output = Result<Vec<Index>>> + Send {
        async move {
            match self.ask(Ask::Index { table: table.into(), call: IndexCall::List }).await? {
                Reply::Indexes(indexes) => Ok(indexes),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Creates a table with the coordination group's consensus protocol, and waits until it serves.
    fn create_table(
        &self,
        table: &str,
        settings: impl Into<Settings>,
    ) -> impl Future<Output = Result<Table>> + Send {
        start_and_wait(self, table, Ask::Create { table: table.into(), settings: settings.into() })
    }

    /// Like [`Tables::create_table`], with the given protocol.
    fn create_table_with(
        &self,
        table: &str,
        settings: impl Into<Settings>,
        consensus: ConsensusProtocol,
    ) -> impl Future<Output = Result<Table>> + Send {
        let ask = Ask::CreateWith { table: table.into(), settings: settings.into(), consensus };
        start_and_wait(self, table, ask)
    }

    /// Changes a table's number of replicas or consensus protocol. Its partitions follow in the background,
    /// and keep serving. [`Tables::consensus`] shows those that have yet to change their protocol.
    fn alter_table(
        &self,
        table: &str,
        change: TableChange,
    ) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::Alter { table: table.into(), change }).await.map(drop) }
    }

    /// Deletes a table with all its rows. By default it can be undeleted for a day.
    fn remove_table(&self, table: &str) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::Remove { table: table.into() }).await.map(drop) }
    }

    /// Returns the tables and topics that can be undeleted, in the order of their deletion.
    fn deleted_tables(&self) -> impl Future<Output = Result<Vec<DeletedTable>>> + Send {
        async {
            match self.ask(Ask::Deleted).await? {
                Reply::Deleted(tables) => Ok(tables),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Restores a deleted table, or the topic `topic:NAME`. Without an ID, it takes the one that was deleted
    /// last. The name must be free.
    fn undelete_table(
        &self,
        table: &str,
        id: Option<GroupId>,
    ) -> impl Future<Output = Result<()>> + Send {
        let ask = Ask::Undelete { table: table.into(), id, replace: false };
        async move { self.ask(ask).await.map(drop) }
    }

    /// Removes a deleted table or topic for good.
    fn purge_table(&self, table: &str, id: GroupId) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::Purge { table: table.into(), id }).await.map(drop) }
    }

    /// Returns a table's settings and partitions.
    fn describe_table(&self, table: &str) -> impl Future<Output = Result<Table>> + Send {
        async move {
            match self.ask(Ask::Describe { table: table.into() }).await? {
                Reply::Table(table) => Ok(table),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Splits a range at this key and waits for completion. Only a manual merge removes the boundary.
    fn split(&self, table: &str, at: impl Into<Key>) -> impl Future<Output = Result<Table>> + Send {
        start_and_wait(self, table, Ask::Split { table: table.into(), at: at.into() })
    }

    /// Merges the range that begins at this key into its predecessor and waits for completion.
    fn merge(&self, table: &str, at: impl Into<Key>) -> impl Future<Output = Result<Table>> + Send {
        start_and_wait(self, table, Ask::Merge { table: table.into(), at: at.into() })
    }

    /// Gives a node a zone or a weight, or drains it. Partitions then move by themselves.
    fn change_site(
        &self,
        node: &str,
        change: SiteChange,
    ) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::ChangeSite { node: node.into(), change }).await.map(drop) }
    }

    /// Returns the consensus protocols of the coordination group and of all tables.
    fn consensus(&self) -> impl Future<Output = Result<ConsensusReport>> + Send {
        async {
            match self.ask(Ask::Consensus).await? {
                Reply::Consensus(report) => Ok(report),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Changes the coordination group's consensus protocol, and returns when that has taken effect. It is
    /// refused while a member is unreachable or runs a version without Paxos.
    fn set_consensus(
        &self,
        protocol: ConsensusProtocol,
    ) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::SetConsensus(protocol)).await.map(drop) }
    }

    /// The replicas with missing or corrupt data, on the nodes that respond.
    #[doc(hidden)]
    fn quarantined(&self) -> impl Future<Output = Result<Vec<QuarantinedReplica>>> + Send {
        async move {
            match self.ask(Ask::Quarantined).await? {
                Reply::Quarantined(replicas) => Ok(replicas),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Gives up the data of a partition of which no copy is left, and returns what it was. A dry run changes
    /// nothing. Files that lose data keep their paths until the caller removes them.
    #[doc(hidden)]
    fn give_up(
        &self,
        table: &str,
        partition: u32,
        dry_run: bool,
    ) -> impl Future<Output = Result<Vec<Loss>>> + Send {
        async move {
            match self.ask(Ask::GiveUp { table: table.into(), partition, dry_run }).await? {
                Reply::GivenUp(losses) => Ok(losses),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Returns the catalog and the state of every node's replicas.
    #[doc(hidden)]
    fn overview(&self) -> impl Future<Output = Result<Overview>> + Send {
        async {
            match self.ask(Ask::Overview).await? {
                Reply::Overview(overview) => Ok(overview),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Like `overview`, but a user who may not see all tables gets those that they may read.
    #[doc(hidden)]
    fn visible_overview(&self) -> impl Future<Output = Result<Overview>> + Send {
        async {
            let refusal = match self.overview().await {
                Err(refusal @ TableError::Forbidden(_)) => refusal,
                result => return result,
            };
            match self.ask(Ask::VisibleOverview).await {
                Ok(Reply::Overview(overview)) => Ok(overview),
                Ok(_) => Err(TableError::unexpected()),
                // A node before 0.5.0 does not know the request.
                Err(TableError::Invalid(_)) => Err(refusal),
                Err(error) => Err(error),
            }
        }
    }
}

/// Starts an operation and polls the catalog until it has finished.
async fn start_and_wait(tables: &impl Tables, name: &str, ask: Ask) -> Result<Table> {
    tables.ask(ask).await?;
    let (started_at, mut first) = (tokio::time::Instant::now(), None);
    while started_at.elapsed() < COMPLETION_TIMEOUT {
        match tables.describe_table(name).await {
            Ok(table) => {
                let now = table.handover.as_ref().map(|handover| handover.number);
                // Another handover may start right after this one.
                if table.is_settled() || *first.get_or_insert(now) != now {
                    return Ok(table);
                }
            }
            Err(TableError::Unavailable(_)) => {}
            Err(error) => {
                return Err(TableError::Unknown(format!(
                    "the operation started, but checking its progress failed: {error}"
                )));
            }
        }
        tokio::time::sleep(MIN_BACKOFF + started_at.elapsed() / 10).await;
    }
    Err(TableError::Unknown(
        "the operation started and will continue when the table's nodes are up".into(),
    ))
}

/// A build takes as long as the table is large, so only an error ends the wait early.
async fn create_index_and_wait(
    tables: &dyn DynTables,
    table: &str,
    definition: IndexDefinition,
) -> Result<()> {
    let (name, started_at) = (definition.name.clone(), tokio::time::Instant::now());
    let ask = |call| tables.ask_boxed(Ask::Index { table: table.into(), call });
    let mut index = Index::from_reply(ask(IndexCall::Create(definition)).await?, &name)?;
    while !index.is_ready {
        if let Some(obstacle) = index.obstacle {
            return Err(TableError::QuotaExceeded(obstacle));
        }
        tokio::time::sleep((started_at.elapsed() / 10).clamp(MIN_BACKOFF, MAX_BACKOFF)).await;
        let reply = ask(IndexCall::List).await.map_err(|error| {
            TableError::Unknown(format!(
                "the build of index {name} started, but checking its progress failed: {error}"
            ))
        })?;
        index = Index::from_reply(reply, &name)?;
    }
    Ok(())
}

const COMPLETION_TIMEOUT: Duration = Duration::from_secs(120);
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

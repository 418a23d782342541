//! [`Tables`]: what a program does with tables, in its own process or on a cluster.

use std::time::Duration;

use bytes::Bytes;
use synod_request::rows::{Key, Page, Span, Txn, TxnResult};

use crate::ask::{Ask, Reply};
use crate::catalog::SiteChange;
use crate::error::TableError;
use crate::overview::Overview;
use crate::table::{Settings, Table};

type Result<T> = std::result::Result<T, TableError>;

/// Rows, strictly serializable. No implementation repeats a write whose outcome is unknown. Its methods are
/// named apart from those of `Kv`, since one client is both.
pub trait Tables: Clone + Send + Sync + 'static {
    /// What all other methods come to.
    fn ask(&self, ask: Ask) -> impl Future<Output = Result<Reply>> + Send;

    /// The value of a row.
    fn get_row(
        &self,
        table: &str,
        key: impl Into<Key>,
    ) -> impl Future<Output = Result<Option<Bytes>>> + Send {
        let asked = self.transact(table, Txn::default().get(key));
        async { Ok(asked.await?.values.pop().flatten()) }
    }

    /// Writes a row.
    fn put_row(
        &self,
        table: &str,
        key: impl Into<Key>,
        value: impl Into<Bytes>,
    ) -> impl Future<Output = Result<()>> + Send {
        let asked = self.transact(table, Txn::default().put(key, value));
        async { asked.await.map(drop) }
    }

    /// Deletes a row, if it is there.
    fn delete_row(
        &self,
        table: &str,
        key: impl Into<Key>,
    ) -> impl Future<Output = Result<()>> + Send {
        let asked = self.transact(table, Txn::default().delete(key));
        async { asked.await.map(drop) }
    }

    /// Does a transaction, all of it or nothing.
    fn transact(&self, table: &str, txn: Txn) -> impl Future<Output = Result<TxnResult>> + Send {
        async move {
            match self.ask(Ask::Txn { table: table.into(), txn }).await? {
                Reply::Txn(result) => Ok(result),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// The first rows of a span, in order: at most `limit`, perhaps fewer although [`Page::next`] says that
    /// there are more. Each partition is read at a moment of its own.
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

    /// Makes a table, and waits until it serves.
    fn create_table(
        &self,
        table: &str,
        settings: impl Into<Settings>,
    ) -> impl Future<Output = Result<Table>> + Send {
        see_through(self, table, Ask::Create { table: table.into(), settings: settings.into() })
    }

    /// Removes a table with all its rows.
    fn remove_table(&self, table: &str) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::Remove { table: table.into() }).await.map(drop) }
    }

    /// Its settings and partitions.
    fn describe_table(&self, table: &str) -> impl Future<Output = Result<Table>> + Send {
        async move {
            match self.ask(Ask::Describe { table: table.into() }).await? {
                Reply::Table(table) => Ok(table),
                _ => Err(TableError::unexpected()),
            }
        }
    }

    /// Lets a range begin at this key until it is merged by hand, and waits for that.
    fn split(&self, table: &str, at: impl Into<Key>) -> impl Future<Output = Result<Table>> + Send {
        see_through(self, table, Ask::Split { table: table.into(), at: at.into() })
    }

    /// Joins the range that begins at this key to the one before, and waits for that.
    fn merge(&self, table: &str, at: impl Into<Key>) -> impl Future<Output = Result<Table>> + Send {
        see_through(self, table, Ask::Merge { table: table.into(), at: at.into() })
    }

    /// Gives a node a zone or a weight, or drains it. Partitions then move by themselves.
    fn change_site(
        &self,
        node: &str,
        change: SiteChange,
    ) -> impl Future<Output = Result<()>> + Send {
        async move { self.ask(Ask::ChangeSite { node: node.into(), change }).await.map(drop) }
    }

    /// All tables, and what each node has of them.
    fn overview(&self) -> impl Future<Output = Result<Overview>> + Send {
        async {
            match self.ask(Ask::Overview).await? {
                Reply::Overview(overview) => Ok(overview),
                _ => Err(TableError::unexpected()),
            }
        }
    }
}

/// Begins something, and waits until the catalog shows it done.
async fn see_through(tables: &impl Tables, name: &str, ask: Ask) -> Result<Table> {
    tables.ask(ask).await?;
    let (began, mut first) = (tokio::time::Instant::now(), None);
    while began.elapsed() < PATIENCE {
        match tables.describe_table(name).await {
            Ok(table) => {
                let now = table.handover.as_ref().map(|handover| handover.number);
                // Another one may follow it at once.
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
        tokio::time::sleep(LEAST_PAUSE + began.elapsed() / 10).await;
    }
    Err(TableError::Unknown(
        "the operation started and will continue when the table's nodes are up".into(),
    ))
}

const PATIENCE: Duration = Duration::from_secs(120);
const LEAST_PAUSE: Duration = Duration::from_millis(10);

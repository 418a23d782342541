//! [`Router`]: [`Tables`] on a node. It finds a key's partition in its copy of the catalog, and sends the
//! request straight to that partition's leader: one hop, or none.
//!
//! Its copy may be old. A partition refuses keys that it does not serve, and then the copy is read anew.

mod calling;
mod commit;
mod keyspace;
mod records;
mod reshaping;
mod rows;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_base::{GroupId, NodeId, Revision};
use synod_client::{Embedded, NodeHandle};

use crate::ask::{Ask, Reply};
use crate::client::Tables;
use crate::error::TableError;
use crate::table::Table;
use calling::Errand;

/// See the module's text. Clones share what they have learnt; all may do everything.
#[derive(Clone, Debug)]
pub struct Router {
    kv: Embedded,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// Each with the revision of its record.
    tables: BTreeMap<String, (Revision, Arc<Table>)>,
    leaders: BTreeMap<GroupId, NodeId>,
}

impl Router {
    /// On this node.
    #[must_use]
    pub fn new(node: NodeHandle) -> Self {
        Router { kv: Embedded::new(node), known: Arc::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn manage(&self, ask: Ask) -> Result<Reply, TableError> {
        let begun = match ask {
            Ask::Txn { .. } | Ask::Scan { .. } => return Err(TableError::unexpected()),
            Ask::Describe { table } => return Ok(Reply::Table(self.read_table(&table).await?.1)),
            Ask::Overview => return self.look().await.map(Reply::Overview),
            Ask::ChangeSite { node, change } => {
                self.edit(|catalog, members| catalog.change_site(&node, &change, members)).await?;
                return Ok(Reply::Done);
            }
            Ask::Remove { table } => {
                let catalog = self.edit(|catalog, _| catalog.remove(&table)).await?;
                // The keeper tells those who cannot be told now.
                drop(self.retire(catalog.ledger.retired).await);
                return Ok(Reply::Done);
            }
            Ask::Create { table, settings } => {
                self.create(&table, settings).await?;
                table
            }
            Ask::Split { table, at } => {
                self.edit(|catalog, _| catalog.split(&table, &at, true)).await?;
                table
            }
            Ask::Merge { table, at } => {
                self.edit(|catalog, _| catalog.merge(&table, &at)).await?;
                table
            }
        };
        // The keeper would do it, too, a moment later.
        let router = self.clone();
        tokio::spawn(async move { router.finish(&begun).await });
        Ok(Reply::Done)
    }
}

impl Tables for Router {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        let only_reads = ask.only_reads();
        let reply = match ask {
            Ask::Txn { table, txn } => self.errand(&table).transact(txn).await.map(Reply::Txn),
            Ask::Scan { table, span, limit } => {
                Box::pin(self.errand(&table).scan(span, limit)).await.map(Reply::Page)
            }
            other => Box::pin(self.manage(other)).await,
        };
        reply.map_err(|error| if only_reads { error.harmless() } else { error })
    }
}

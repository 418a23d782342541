//! Functions that run as transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use synod::client::Remote;
use synod::tables::{Ask, Reply, Scheme, TableError, Tables, Txn};

use super::retrying::{Retrying, start};

/// Loses the next reply to a write while the flag is set.
#[derive(Clone)]
struct Lossy(Retrying<Remote>, Arc<AtomicBool>);

impl Tables for Lossy {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        let is_lost = !ask.only_reads() && self.1.swap(false, Ordering::Relaxed);
        let reply = Box::pin(self.0.ask(ask)).await;
        if is_lost { Err(TableError::Unknown("the reply is lost".into())) } else { reply }
    }
}

#[tokio::test]
async fn a_function_runs_again_after_a_conflict_and_commits_once() {
    let (_cluster, tables) = start(1);
    tables.create_table("t", Scheme::Modulo(2)).await.unwrap();
    let mut runs = 0;
    let lossy = Lossy(tables.clone(), Arc::default());
    let result = lossy.transact_with(|txn| {
        runs += 1;
        let (run, Lossy(other, loses)) = (runs, lossy.clone());
        async move {
            let both = Txn::default().put(1, format!("{run}")).put(2, format!("{run}"));
            let first = txn.get("t", 1).await?;
            if run == 1 {
                other.transact("t", both.clone()).await?;
            }
            if txn.get("t", 2).await? != first {
                return Err(TableError::Invalid("the rows differ".into()));
            }
            if run == 2 {
                other.transact("t", both).await?;
            }
            loses.store(true, Ordering::Relaxed);
            txn.put("t", 1, [&first.unwrap()[..], b"+"].concat());
            txn.get("t", 1).await
        }
    });
    assert_eq!(Box::pin(result).await, Ok(Some("2+".into())));
    assert_eq!(runs, 3);
    let failed = tables.transact_with(|txn| async move {
        txn.delete("t", 1);
        Err::<(), _>(TableError::NoRoom)
    });
    assert_eq!(failed.await, Err(TableError::NoRoom));
    assert_eq!(tables.get_row("t", 1).await, Ok(Some("2+".into())));
}

//! Functions that run as transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use synod::client::Remote;
use synod::tables::{Ask, Reply, Scan, Scheme, TableError, Tables, Txn};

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

#[tokio::test]
async fn a_function_runs_again_if_a_row_appears_where_it_has_scanned() {
    let (_cluster, tables) = start(1);
    let ranges = Scheme::Range(synod::tables::Splitting::default());
    for (table, scheme) in [("hashed", Scheme::Hash(3)), ("ranges", ranges)] {
        tables.create_table(table, scheme).await.unwrap();
        tables.transact(table, Txn::default().put("ann/2", "").put("ann/4", "")).await.unwrap();
        let all = Scan::default().prefix("ann/");
        // Each case has the row that appears during the first run, and the number of runs.
        for (scan, phantom, expected) in [
            (all.clone(), "ann/3", 2),
            (all.clone(), "bob/1", 1),
            (all.clone().limit(1), "ann/1", 2),
            (all.clone().limit(1), "ann/3", 1),
            (all.clone().limit(1).reverse(), "ann/5", 2),
            (all.clone().limit(1).reverse(), "ann/3", 1),
            (Scan::default().prefix("4"), "42", 2),
        ] {
            let mut runs = 0;
            let counted = tables.transact_with(|txn| {
                runs += 1;
                let (tables, scan) = (tables.clone(), scan.clone());
                async move {
                    let rows = txn.scan(table, &scan).await?;
                    tables.put_row(table, phantom, "").await?;
                    txn.put(table, "count", rows.len().to_string());
                    assert!(matches!(txn.scan(table, &scan).await, Err(TableError::Invalid(_))));
                    Ok::<_, TableError>(())
                }
            });
            Box::pin(counted).await.unwrap();
            assert_eq!(runs, expected, "{table}: {phantom} during {scan:?}");
            tables.delete_row(table, phantom).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_function_adds_within_bounds_and_once_for_each_request_id() {
    let (_cluster, tables) = start(1);
    tables.create_table("stock", Scheme::Hash(2)).await.unwrap();
    tables.put_row("stock", "lamp", "3").await.unwrap();
    let lossy = Lossy(tables.clone(), Arc::new(true.into()));
    let order = |id, lamps: i64| {
        Box::pin(lossy.transact_once(id, move |txn| async move {
            txn.add("stock", "lamp", -lamps, 0..);
            if lamps == 0 { Err(TableError::NoRoom) } else { Ok(()) }
        }))
    };
    assert_eq!(order("a", 2).await, Ok(()));
    for lamps in [1, 2, 0] {
        assert_eq!(order("a", lamps).await, Err(TableError::AlreadyCommitted));
    }
    assert_eq!(order("b", 2).await, Err(TableError::OutOfBounds));
    assert_eq!(order("b", 0).await, Err(TableError::NoRoom));
    assert_eq!(order("b", 1).await, Ok(()));
    assert_eq!(tables.get_row("stock", "lamp").await, Ok(Some("0".into())));
    tables.put_row("stock", "lamp", "sold out").await.unwrap();
    assert_eq!(order("b", 1).await, Err(TableError::AlreadyCommitted));
    assert!(matches!(order("c", 1).await, Err(TableError::Invalid(_))));
}

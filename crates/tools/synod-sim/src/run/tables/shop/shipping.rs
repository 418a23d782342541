//! Workers that ship some orders, each in a transaction that finishes its task. They often outlive their
//! leases, and repeat commits without an ID.
//!
//! In the end, each of these orders must either be shipped or still have its task.

use fastrand::Rng;
use synod_client::Embedded;
use synod_tables::{Span, TableError, Tables, Transaction, TxnTask};
use synod_tasks::{Queue, Task, commit_step};

use super::super::work::pause;
use super::history::Contents;
use super::{Shop, TOTALS, number};

impl Shop {
    pub(super) async fn ship(self, mut rng: Rng) {
        let queue = self.shipments();
        while !self.checker.open().is_closed {
            if let Ok(Some(leased)) = Box::pin(queue.take(2)).await {
                let longest_ms = if rng.u32(..4) == 0 { 6000 } else { 50 };
                pause(&mut rng, longest_ms).await;
                tokio::join!(self.ship_one(&leased.task), self.ship_one(&leased.task));
            }
            pause(&mut rng, 1000).await;
        }
    }

    /// Returns what has not settled yet.
    pub(super) async fn inspect_shipments(
        &self,
        found: &Contents,
    ) -> Result<Option<String>, String> {
        let (mut next, mut shipped) = (Some(Span::new(0, u64::MAX)), 0);
        while let Some(span) = next {
            let page = self.router.scan(TOTALS, span, 1000).await.map_err(|e| e.to_string())?;
            for (order, count) in &page.rows {
                self.checker.open().check_shipment(&order.to_string(), number(count));
            }
            shipped += page.rows.len() as u64;
            next = page.next.map(|from| Span::new(from, u64::MAX));
        }
        let counts = self.shipments().counts().await.map_err(|error| error.to_string())?;
        let open = counts.ready + counts.later + counts.running + counts.dead;
        let wanted = found.orders.iter().filter(|index| needs_shipment(**index)).count() as u64;
        Ok((shipped + open != wanted).then(|| format!("{shipped} of {wanted} shipped: {counts:?}")))
    }

    async fn ship_one(&self, task: &Task) {
        let txn = Transaction::default().add(TOTALS, task.payload.as_str(), 1, ..);
        let result = Box::pin(commit_step(&self.router, txn.finish(task.completion(QUEUE)))).await;
        self.checker.open().count(match result {
            Ok(_) => "shipments",
            Err(TableError::TaskLost) => "lost_attempts",
            Err(_) => "failed_shipments",
        });
    }

    fn shipments(&self) -> Queue<Embedded> {
        Queue::new(self.router.store(), QUEUE).expect("the name is valid")
    }
}

pub(super) fn with_shipment(txn: Transaction, index: usize) -> Transaction {
    let task = TxnTask::new(index.to_string());
    match needs_shipment(index) {
        true if index.is_multiple_of(2) => txn.enqueue(QUEUE, task.id(format!("ship-{index}"))),
        true => txn.enqueue(QUEUE, task),
        false => txn,
    }
}

fn needs_shipment(index: usize) -> bool {
    index.is_multiple_of(5)
}

const QUEUE: &str = "shipments";

//! The router, with clients' requests counted, timed and audited.

use std::sync::Arc;
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use synod_base::request_stats::RequestCounters;
use synod_client::audit::Change;
use synod_request::rows::PAGE_BYTES;
use synod_tables::{Ask, AskKind, Reply, Router, TableError, Tables, TransactionResult, TxnResult};
use synod_tasks::TablesWithTasks;

/// Tables' names are no labels: there may be thousands.
#[derive(Clone)]
pub(super) struct MeteredRouter {
    pub router: Router,
    with_tasks: TablesWithTasks,
    api: Arc<RequestCounters>,
    kinds: Arc<[(Histogram, Counter); 4]>,
}

type Labels = [(&'static str, &'static str); 1];

impl MeteredRouter {
    pub(super) fn new(router: Router, api: Arc<RequestCounters>, registry: &mut Registry) -> Self {
        let seconds = Family::<Labels, Histogram>::new_with_constructor(|| {
            Histogram::new(exponential_buckets(0.000_25, 4.0, 8))
        });
        let failed = Family::<Labels, Counter>::default();
        let help = "Latency of table requests, in seconds";
        registry.register("synod_table_request_seconds", help, seconds.clone());
        let help = "Table requests that returned an error";
        registry.register("synod_table_requests_failed", help, failed.clone());
        let kinds = ["read", "write", "scan", "catalog"].map(|kind| {
            let labels = [("kind", kind)];
            (seconds.get_or_create(&labels).clone(), failed.get_or_create(&labels).clone())
        });
        MeteredRouter {
            with_tasks: TablesWithTasks(router.clone()),
            router,
            api,
            kinds: Arc::new(kinds),
        }
    }

    /// A scan waits for the memory of its page. The size of a read is unknown before, so it may be refused.
    async fn ask_within_budget(&self, ask: Ask) -> Result<Reply, TableError> {
        let (memory, only_reads) = (self.router.memory(), ask.only_reads());
        let _reserved = match ask.kind() {
            AskKind::Scan(_) => Some(memory.reserve(PAGE_BYTES).await),
            _ => None,
        };
        let reply = self.with_tasks.ask(ask).await?;
        if only_reads
            && let Reply::Txn(TxnResult { values, .. })
            | Reply::Commit(TransactionResult { values, .. }) = &reply
        {
            let bytes = || values.iter().flatten().map(|value| value.len()).sum();
            memory.admit(bytes).map_err(|error| TableError::Unavailable(error.to_string()))?;
        }
        Ok(reply)
    }
}

impl Tables for MeteredRouter {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        let [read, write, scan, catalog] = &*self.kinds;
        let (seconds, failed) = match ask {
            Ask::Txn { .. } | Ask::Commit(_) if ask.only_reads() => read,
            Ask::Txn { .. } | Ask::Commit(_) => write,
            _ if matches!(ask.kind(), AskKind::Scan(_)) => scan,
            Ask::Queue { .. } if ask.only_reads() => read,
            Ask::Queue { .. } => write,
            _ => catalog,
        };
        let change = super::audit::describe(&ask)
            .map(|(action, object)| Change::begin(action, object.as_bytes()));
        let began = Instant::now();
        let result = self.ask_within_budget(ask).await;
        match (change, &result) {
            (None, _) => {}
            (Some(change), Ok(_)) => change.succeed(),
            (Some(change), Err(error)) => change.finish(error.happened().into(), error),
        }
        let took = began.elapsed();
        self.api.add_one(Some(took), result.is_err());
        seconds.observe(took.as_secs_f64());
        failed.inc_by(result.is_err().into());
        result
    }
}

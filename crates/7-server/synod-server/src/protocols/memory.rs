//! The metrics of the memory budget, and the timer that evicts stalled connections.

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;
use synod_base::{MemoryBudget, MemoryUse};
use synod_client::background::LoopStatus;
use synod_protocol::Service;
use tokio::time::timeout;

use super::ServerContext;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let (memory, mut stop) = (context.node.memory().clone(), context.stop.clone());
    let metrics = Box::new(MemoryMetrics(memory.clone()));
    context.metrics.with(|registry| registry.register_collector(metrics));
    Some(Service::default().with_named_task("memory", async move {
        let status = LoopStatus::periodic("memory");
        while timeout(Duration::from_secs(1), stop.wait_for(|stop| *stop)).await.is_err() {
            let connections = memory.evict_stalled();
            status.succeed();
            if connections > 0 {
                tracing::warn!(connections, "--memory-budget is used up: closing stalled clients");
            }
        }
    }))
}

#[derive(Debug)]
struct MemoryMetrics(MemoryBudget);

impl Collector for MemoryMetrics {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let memory = &self.0;
        let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        for (name, help, value) in [
            ("synod_memory_budget_bytes", "The node's memory budget.", memory.total_bytes()),
            (
                "synod_memory_waiting",
                "Requests that wait for memory.",
                memory.waiting_count() as u64,
            ),
        ] {
            out.encode_descriptor(name, help, None, Gauge)?.encode_gauge(&signed(value))?;
        }
        for (name, help, values) in [
            (
                "synod_memory_limit_bytes",
                "Share of the memory budget, by use.",
                MemoryUse::ALL.map(|of| memory.limit_bytes(of)),
            ),
            (
                "synod_memory_used_bytes",
                "Used part of each share.",
                MemoryUse::ALL.map(|of| memory.used_bytes(of)),
            ),
        ] {
            let mut family = out.encode_descriptor(name, help, None, Gauge)?;
            for (of, value) in MemoryUse::ALL.into_iter().zip(values) {
                family.encode_family(&[("use", of.name())])?.encode_gauge(&signed(value))?;
            }
        }
        for (name, help, count) in [
            (
                "synod_memory_waits",
                "Times that a request had to wait for memory.",
                memory.wait_count(),
            ),
            (
                "synod_memory_refusals",
                "Requests refused for lack of memory.",
                memory.refusal_count(),
            ),
            (
                "synod_memory_evictions",
                "Connections closed to free their memory.",
                memory.eviction_count(),
            ),
        ] {
            ConstCounter::new(count).encode(out.encode_descriptor(name, help, None, Counter)?)?;
        }
        Ok(())
    }
}

//! Exports the connection and command counts at scrape time.

use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use synod_redis::{RedisService, ServiceStats};

pub(super) fn register(registry: &mut Registry, service: &Arc<RedisService>) {
    registry.register_collector(Box::new(RedisCollector(Arc::downgrade(service))));
}

#[derive(Debug)]
struct RedisCollector(Weak<RedisService>);

impl Collector for RedisCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(service) = self.0.upgrade() else { return Ok(()) };
        let ServiceStats { connections, blocked, commands, unavailable } = service.counts();
        for (name, help, now) in [
            ("synod_redis_connections", "Number of open Redis client connections.", connections),
            ("synod_redis_blocked", "Number of Redis clients blocked waiting for a key.", blocked),
        ] {
            let gauge = ConstGauge::new(now as i64);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        for (name, help, total) in [
            ("synod_redis_commands", "Commands received from Redis clients.", commands),
            (
                "synod_redis_unavailable",
                "Redis commands that returned TRYAGAIN or UNKNOWN.",
                unavailable,
            ),
        ] {
            let counter = ConstCounter::new(total);
            counter.encode(encoder.encode_descriptor(
                name,
                help,
                None,
                counter.metric_type(),
            )?)?;
        }
        Ok(())
    }
}

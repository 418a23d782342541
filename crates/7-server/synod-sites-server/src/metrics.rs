//! The metrics of links. Only the leader has values, so that a rule fires once for the site.

use std::fmt;
use std::sync::{Arc, Mutex};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_base::lock;
use synod_client::background::LoopStatus;
use synod_protocol::sites::LinkReport;
use tokio::time::{Instant, sleep};

use crate::server::{POLL_INTERVAL, SitesServer};

#[derive(Clone, Debug, Default)]
pub(crate) struct LinkMetrics(Arc<Mutex<Vec<LinkReport>>>);

impl LinkMetrics {
    pub async fn collect(&self, server: &SitesServer) {
        let status = LoopStatus::periodic("site-metrics");
        let mut updated_at = Instant::now();
        loop {
            if let Some(report) = status.record(server.read_report().await) {
                *lock(&self.0) = report.links;
            } else {
                // A partition that cannot report cannot merge either.
                let elapsed_ms = updated_at.elapsed().as_millis() as u64;
                lock(&self.0).iter_mut().for_each(|link| link.lag_ms += elapsed_ms);
            }
            updated_at = Instant::now();
            sleep(POLL_INTERVAL).await;
        }
    }

    pub fn clear(&self) {
        lock(&self.0).clear();
    }
}

impl Collector for LinkMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let links = lock(&self.0);
        let mut encode = |name: &str, help: &str, value: fn(&LinkReport) -> f64| {
            // Alert rules add up the series of a metric, so they need the maximum as its own metric.
            let (max_name, max) = (format!("synod_site_max_{name}"), links.iter().map(value));
            let max_help = format!("{help} The maximum over all links.");
            let mut metric = encoder.encode_descriptor(&max_name, &max_help, None, Gauge)?;
            metric.encode_gauge(&max.fold(0.0, f64::max))?;
            if links.is_empty() {
                return Ok(());
            }
            let name = format!("synod_site_link_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, Gauge)?;
            // The partitions accept no name that would need escaping.
            links.iter().try_for_each(|link| {
                family.encode_family(&[("site", &*link.name)])?.encode_gauge(&value(link))
            })
        };
        encode("lag_seconds", "Time since this site had all changes of the other.", |link| {
            link.lag_ms as f64 / 1e3
        })?;
        encode("unsent", "Changed keys and members not sent yet.", |link| link.unsent as f64)?;
        encode(
            "held_tombstones",
            "Tombstones that the other site has not acknowledged.",
            |link| link.held_tombstones as f64,
        )?;
        encode("clock_offset_seconds", "How far the other site's clock is ahead.", |link| {
            link.clock_offset_ms as f64 / 1e3
        })?;
        encode("failing", "1 if this site dials the link and its last attempt failed.", |link| {
            link.error.is_some().into()
        })
    }
}

//! Alert metrics, and those of disk space and descriptors that rules and `synod doctor` read.

use std::path::{Path, PathBuf};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use synod_net::metrics::AddMetric;

#[derive(Default)]
pub(super) struct AlertMetrics {
    pub firing: Gauge,
    pub sent: Counter,
    pub failed: Counter,
}

impl AlertMetrics {
    pub fn register(registry: &mut Registry, data: &Path) -> Self {
        let all = AlertMetrics {
            firing: registry.add("synod_alerts_firing", "Number of alerts currently firing"),
            sent: registry.add("synod_alerts_sent", "Alert notifications accepted by the webhook"),
            failed: registry.add(
                "synod_alerts_failed",
                "Failed attempts to deliver an alert notification to the webhook",
            ),
        };
        registry.register_collector(Box::new(Disk(data.to_owned())));
        all
    }
}

/// The file system of this folder, asked when somebody looks.
#[derive(Debug)]
struct Disk(PathBuf);

impl Collector for Disk {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let gauge = ConstGauge::new(i64::from(synod_net::descriptors::are_exhausted()));
        let name = "synod_file_descriptors_exhausted";
        let help = "1 if connections have used up their part of the file descriptors.";
        gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        // With a dedicated WAL disk, the one with less free space stops writes first.
        let disks = [self.0.clone(), crate::data_folder::wal_path(&self.0)];
        let disks = disks.iter().filter_map(|path| rustix::fs::statvfs(path).ok());
        let Some(stat) = disks.min_by_key(|stat| stat.f_bavail.saturating_mul(stat.f_frsize))
        else {
            return Ok(());
        };
        for (name, help, blocks) in [
            (
                "synod_disk_free_bytes",
                "Free space on the disk that holds the data directory, in bytes.",
                stat.f_bavail,
            ),
            (
                "synod_disk_size_bytes",
                "Size of the disk that holds the data directory, in bytes.",
                stat.f_blocks,
            ),
        ] {
            let bytes = i64::try_from(blocks.saturating_mul(stat.f_frsize));
            let gauge = ConstGauge::new(bytes.unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        Ok(())
    }
}

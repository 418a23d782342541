//! The sections of `INFO` about clients, memory and traffic. A field without meaning in Synod is left out.

use std::fmt::Display;
use std::sync::atomic::Ordering::Relaxed;

use synod_resp::partition::{PartitionStats, Topic};
use tokio::time::Instant;

use crate::{ProcessStats, RedisService, locked};

/// The statistics of all partitions.
#[derive(Clone, Copy)]
pub(super) struct Partitions<'a>(pub &'a [PartitionStats]);

impl<'a> Partitions<'a> {
    pub fn sum(self, name: &str) -> u64 {
        self.0.iter().flat_map(|own| &own.counts).filter(|own| own.0 == name).map(|own| own.1).sum()
    }

    pub fn lines(self, names: &[&str]) -> String {
        lines(names.iter().map(|name| (name, self.sum(name))))
    }

    pub fn setting(self, name: &str) -> Option<&'a str> {
        Some(&self.0.first()?.settings.iter().find(|own| own.0 == name)?.1)
    }
}

pub(super) fn clients(service: &RedisService) -> String {
    let all = service.clients();
    let subscribers = all.iter().filter(|client| client.state().topics > 0).count();
    lines([
        ("connected_clients", all.len()),
        ("maxclients", service.connections.max_clients),
        ("blocked_clients", all.iter().filter(|client| client.state().is_waiting()).count()),
        ("tracking_clients", service.tracking.table().counts()[0]),
        ("pubsub_clients", subscribers),
    ])
}

pub(super) fn memory(all: Partitions<'_>, process: Option<ProcessStats>) -> String {
    let names = ["used_memory", "used_memory_peak", "used_memory_lua", "used_memory_cache"];
    let mut sizes = Vec::from(names.map(|name| (name, all.sum(name))));
    sizes.push((
        "maxmemory",
        all.setting("maxmemory").and_then(|own| own.parse().ok()).unwrap_or(0),
    ));
    if let Some(own) = process {
        sizes.extend([
            ("used_memory_rss", own.resident_bytes),
            ("total_system_memory", own.system_bytes),
        ]);
    }
    let both = sizes
        .iter()
        .map(|(name, bytes)| format!("{name}:{bytes}\n{name}_human:{}\n", human(*bytes)));
    String::from_iter(both)
        + &lines([("maxmemory_policy", all.setting("maxmemory-policy").unwrap_or("noeviction"))])
        + &lines([
            ("used_memory_dataset", all.sum("used_memory")),
            ("mem_not_counted_for_evict", 0),
        ])
        + &all.lines(&[
            "used_memory_vm_functions",
            "used_disk",
            "number_of_cached_scripts",
            "number_of_libraries",
            "lazyfree_pending_objects",
        ])
}

pub(super) fn stats(service: &RedisService, all: Partitions<'_>, errors: u64) -> String {
    let traffic = &service.traffic;
    let [commands, input, output] = locked(&service.stats).update_rates(Instant::now(), traffic);
    let [_, keys, items, prefixes] = service.tracking.table().counts();
    let totals = [
        ("total_connections_received", &traffic.connections),
        ("rejected_connections", &traffic.rejected_connections),
        ("total_commands_processed", &traffic.commands),
        ("total_net_input_bytes", &traffic.input_bytes),
        ("total_net_output_bytes", &traffic.output_bytes),
    ];
    lines(totals.map(|(name, total)| (name, total.load(Relaxed))))
        + &lines([
            ("instantaneous_ops_per_sec", format!("{commands:.0}")),
            ("instantaneous_input_kbps", format!("{:.2}", input / 1024.0)),
            ("instantaneous_output_kbps", format!("{:.2}", output / 1024.0)),
        ])
        + &all.lines(&[
            "expired_keys",
            "expired_fields",
            "evicted_keys",
            "keyspace_hits",
            "keyspace_misses",
        ])
        + &lines([
            ("total_error_replies", errors as usize),
            ("pubsub_channels", service.subscriptions.names(Topic::Channel).len()),
            ("pubsub_patterns", service.subscriptions.names(Topic::Pattern).len()),
            ("pubsubshard_channels", service.subscriptions.names(Topic::Shard).len()),
            ("tracking_total_keys", keys),
            ("tracking_total_items", items),
            ("tracking_total_prefixes", prefixes),
            ("migrate_cached_sockets", 0),
        ])
        + &locked(&service.acl_log).info_lines()
}

pub(super) fn cpu(process: ProcessStats) -> String {
    let names =
        ["used_cpu_user", "used_cpu_sys", "used_cpu_user_children", "used_cpu_sys_children"];
    lines(names.into_iter().zip(process.cpu_seconds.map(|seconds| format!("{seconds:.6}"))))
}

pub(super) fn lines(fields: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
    fields.into_iter().map(|(name, value)| format!("{name}:{value}\n")).collect()
}

fn human(bytes: u64) -> String {
    match (bytes.max(1).ilog2() / 10).min(4) as usize {
        0 => format!("{bytes}B"),
        unit => format!(
            "{:.2}{}",
            bytes as f64 / (1_u64 << (10 * unit)) as f64,
            ["K", "M", "G", "T"][unit - 1]
        ),
    }
}

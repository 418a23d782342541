//! The reports of `MEMORY`. As in `INFO`, sizes are those of the stored data of all partitions, and a field
//! without meaning in Synod is left out.

use synod_base::readable::size;
use synod_resp::Reply;
use synod_tables::TableError;

use super::Session;
use super::info::partition_stats;
use super::info_sections::Partitions;
use crate::partition_client::CommandError;

impl Session<'_> {
    pub(super) async fn memory_report(&mut self, sub: &str) -> Result<Reply, CommandError> {
        if sub == "malloc-stats" {
            return Ok(Reply::text("Synod's allocator reports no statistics.".to_owned()));
        }
        let all = match self.service.table().await {
            Err(TableError::NoSuchTable(_)) => Vec::new(),
            _ => partition_stats(&self.partition_client().await?, Vec::new()).await?,
        };
        Ok(if sub == "doctor" { doctor(Partitions(&all)) } else { stats(Partitions(&all)) })
    }
}

fn stats(all: Partitions<'_>) -> Reply {
    let keys: u64 = all.0.iter().flat_map(|own| &own.keys).map(|(keys, _)| keys).sum();
    let [used, peak, lua, cache] =
        ["used_memory", "used_memory_peak", "used_memory_lua", "used_memory_cache"]
            .map(|name| all.sum(name));
    let percent_of = |whole: u64| Reply::from(100.0 * used as f64 / whole.max(1) as f64);
    Reply::fields([
        ("peak.allocated", peak.into()),
        ("total.allocated", used.into()),
        ("lua.caches", lua.into()),
        ("overhead.total", (lua + cache).into()),
        ("keys.count", keys.into()),
        ("keys.bytes-per-key", used.checked_div(keys).unwrap_or(0).into()),
        ("dataset.bytes", used.into()),
        ("dataset.percentage", percent_of(used + lua + cache)),
        ("peak.percentage", percent_of(peak)),
    ])
}

fn doctor(all: Partitions<'_>) -> Reply {
    let [used, cache] = ["used_memory", "used_memory_cache"].map(|name| size(all.sum(name)));
    let limit = all
        .setting("maxmemory")
        .and_then(|bytes| bytes.parse::<u64>().ok())
        .filter(|bytes| *bytes > 0);
    let limit = limit.map_or_else(|| "not set".to_owned(), size);
    Reply::text(format!(
        "The keys take {used} on disk, and their cache {cache} of memory. maxmemory is {limit}. \
         Run `synod doctor` to check the nodes."
    ))
}

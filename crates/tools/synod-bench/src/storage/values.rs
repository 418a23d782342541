//! Redis keys with large values on one node with default settings, beside a Redis that syncs every write.

use anyhow::Result;

use super::report::{Report, Row};
use super::requests::{Speed, Workload};
use super::{Bench, VALUE_BYTES, bulk};
use crate::redis::cases::CONNECTIONS;
use crate::redis::servers::Servers;
use crate::targets::{LARGE_PIPELINED_GETS, LARGE_SETS, OVER_REDIS, WRITE_AMPLIFICATION};

struct Figures {
    loaded_per_second: f64,
    write_amplification: f64,
    get: Speed,
    pipelined_get: Speed,
    set: Speed,
    max_resident_bytes: u64,
}

pub fn measure(bench: &Bench<'_>) -> Result<Report> {
    let redis = bench.on(Servers::redis(1, bench.work)?, |servers| figures(bench, servers))?;
    let synod = bench.on(bench.start_synod(1, None)?, |servers| figures(bench, servers))?;
    let row = |name, of: fn(&Figures) -> f64| Row::new(name, of(&synod), Some(of(&redis)));
    let rows = vec![
        row("load, keys/s", |f| f.loaded_per_second).ratio_target(OVER_REDIS),
        row("bytes written per byte", |f| f.write_amplification).target(WRITE_AMPLIFICATION),
        row("GET/s", |f| f.get.per_second).ratio_target(OVER_REDIS),
        row("GET/s, pipelines of 16", |f| f.pipelined_get.per_second)
            .ratio_target(LARGE_PIPELINED_GETS),
        row("SET/s", |f| f.set.per_second).ratio_target(LARGE_SETS),
        row("SET p99, ms", |f| f.set.p99_ms),
        row("peak memory, MB", |f| f.max_resident_bytes as f64 / 1e6),
    ];
    let workload = format!(
        "{} keys of {VALUE_BYTES} random bytes in random order; {CONNECTIONS} connections for {:?}",
        bench.value_count(),
        bench.duration()
    );
    Ok(Report { workload, peer: crate::peers::redis_server().0, rows })
}

fn figures(bench: &Bench<'_>, servers: &Servers) -> Result<Figures> {
    let (port, keys, duration) = (servers.ports[0], bench.value_count(), bench.duration());
    let send = |workload: Workload| bench.runtime.block_on(workload.measure(port, keys, duration));
    let before = servers.written_bytes()?;
    let loaded_per_second = bulk::load_keys(port, 0..keys, bench.work)?;
    bench.runtime.block_on(bulk::wait_until_idle(servers, duration / 5))?;
    let (get, pipelined_get) = (send(Workload::Get)?, send(Workload::PipelinedGet)?);
    // After the reads, so that a delayed flush counts too.
    let written = servers.written_bytes()? - before;
    Ok(Figures {
        loaded_per_second,
        write_amplification: written as f64 / (keys as f64 * VALUE_BYTES as f64),
        get,
        pipelined_get,
        set: send(Workload::Set)?,
        max_resident_bytes: servers.max_resident_bytes(),
    })
}

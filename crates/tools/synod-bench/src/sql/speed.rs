//! sysbench through Synod, beside HAProxy in TCP mode, which parses nothing.
//!
//! HAProxy always forwards to one server, which has the whole table in a database of its own. The proxies
//! take the load in turns, and ratios are of runs in the same round.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::SqlOptions;
use super::deployment::{Deployment, Server};
use super::sysbench::{self, Run, Workload};
use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::{OVER_HAPROXY, OVER_HAPROXY_ACROSS_SHARDS};
use crate::work_dir::WorkDir;

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Layout {
    /// Sharded by range, with all rows in the first range. Statements are still routed by key.
    OneShard,
    /// Two ranges of equal size. Most transactions write to both.
    Ranges,
    /// `id % 2`. In addition, every range select is merged from both shards.
    Modulo,
}

impl Layout {
    fn name(self) -> &'static str {
        match self {
            Layout::OneShard => "one shard",
            Layout::Ranges => "two, ranges",
            Layout::Modulo => "two, modulo",
        }
    }

    fn rule(self, rows: u32) -> String {
        match self {
            Layout::OneShard => format!("range(id, {})", i32::MAX),
            Layout::Ranges => format!("range(id, {})", rows / 2 + 1),
            Layout::Modulo => "id % 2".to_owned(),
        }
    }
}

pub fn measure(options: &SqlOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let SqlOptions { threads, table_size, rounds, seconds, .. } = *options;
    let (mut table, mut cases) = (Table::new(3, &HEADINGS), Vec::new());
    for &layout in &options.layouts {
        let deployment = Deployment::start(2, synod, work)?;
        deployment.sql(&["shard", "sbtest1", "--by", &layout.rule(table_size)])?;
        let haproxy = Server::haproxy(deployment.plain(), &work.fresh("haproxy")?)?;
        let proxies = [&haproxy, &deployment.node];
        proxies.iter().try_for_each(|proxy| sysbench::prepare(options, proxy.endpoint))?;
        for &workload in &options.workloads {
            eprintln!("bench: {}, {}", workload.script(), layout.name());
            let runs = alternate(options, workload, proxies)?;
            cases.push(report(workload, layout, &runs, &mut table).context("no runs")?);
        }
        let kept = deployment.node.endpoint.query("SELECT COUNT(*), MAX(id) FROM sbtest1")?;
        ensure!(kept == format!("{table_size}\t{table_size}\n"), "wrong count or last id: {kept}");
    }
    let load = format!(
        "sysbench, {threads} threads, {table_size} rows, uniform keys, {} statements; \
         {rounds} runs of {seconds} s",
        if options.text { "text" } else { "prepared" }
    );
    print!("\n{load}\n\n{table}");
    Ok(json!({ "load": load, "cases": cases }))
}

fn alternate(
    options: &SqlOptions,
    workload: Workload,
    proxies: [&Server; 2],
) -> Result<[Vec<Run>; 2]> {
    for proxy in proxies {
        workload.run(options, proxy, WARM_UP_SECONDS)?;
    }
    let (mut runs, mut order) = ([Vec::new(), Vec::new()], [0, 1]);
    for _ in 0..options.rounds {
        for side in order {
            runs[side].push(workload.run(options, proxies[side], options.seconds)?);
        }
        order.reverse();
    }
    Ok(runs)
}

fn report(
    workload: Workload,
    layout: Layout,
    [haproxy, synod]: &[Vec<Run>; 2],
    table: &mut Table,
) -> Option<Value> {
    let pairs = synod.iter().zip(haproxy);
    let ratio = Spread::of(pairs.map(|(own, other)| own.per_second / other.per_second))?;
    let spans_shards = workload == Workload::ReadWrite && layout != Layout::OneShard;
    let target = if spans_shards { OVER_HAPROXY_ACROSS_SHARDS } else { OVER_HAPROXY };
    let mut figures = json!({
        "workload": workload.script(), "layout": layout.name(),
        "ratio": ratio.json(), "target": target.json(ratio.median),
    });
    let verdict = vec![ratio.to_string(), target.verdict(ratio.median)];
    for (proxy, shards, runs, verdict) in
        [("haproxy", "one server", haproxy, Vec::new()), ("synod", layout.name(), synod, verdict)]
    {
        let rate = Spread::of(runs.iter().map(|run| run.per_second))?;
        let p95 = Spread::of(runs.iter().map(|run| run.p95_ms))?;
        let cpu = Spread::of(runs.iter().map(|run| run.cpu_us))?;
        let retries: f64 = runs.iter().map(|run| run.retries).sum();
        let cells = [
            workload.script().to_owned(),
            proxy.to_owned(),
            shards.to_owned(),
            format!("{:.0}", rate.median),
            format!("{:.2} ms", p95.median),
            format!("{:.1} µs", cpu.median),
            retries.to_string(),
        ];
        table.row(cells.into_iter().chain(verdict).collect());
        figures[proxy] = json!({
            "per_second": rate.json(), "p95_ms": p95.json(), "cpu_us": cpu.json(),
            "retries": retries,
        });
    }
    Some(figures)
}

const HEADINGS: [&str; 8] =
    ["workload", "proxy", "shards", "txn/s", "p95", "proxy CPU/txn", "retries", "over haproxy"];

const WARM_UP_SECONDS: u32 = 1;

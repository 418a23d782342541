//! The gateway beside nginx and HAProxy. Each proxy has one thread on the first core; the load generator
//! and the services share the other cores. The proxies take turns in each round.

pub mod loads;
mod mesh;
pub mod servers;

use std::path::Path;

use anyhow::{Context, Result, bail};
use clap::{Parser, ValueEnum};
use serde_json::{Value, json};

use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::{
    GATEWAY_GETS_OVER_HAPROXY, GATEWAY_ONE_CLIENT, GATEWAY_OVER_PEERS, MESH_OVER_HAPROXY, Target,
};
use crate::work_dir::{WorkDir, installed};
use loads::{Load, Measurement};
use servers::{Proxy, Services};

#[derive(Parser)]
pub struct GatewayOptions {
    /// Length of each run.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Runs of each proxy under each load.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Which loads to run.
    #[arg(long, value_delimiter = ',')]
    #[arg(default_value = "get,one-client,grpc,connections,mesh-get,mesh-grpc")]
    loads: Vec<Load>,
    /// For the load `connections`.
    #[arg(long, default_value_t = 10_000)]
    connections: u32,
}

/// Why the benchmark cannot run here.
pub fn missing_prerequisite() -> Option<String> {
    if cores() < 2 {
        return Some("it needs two cores".into());
    }
    let programs = ["nginx", "haproxy", "wrk", "h2load", "nghttpd", "taskset"];
    let missing = programs.into_iter().find(|name| installed(name).is_none())?;
    Some(format!("{missing} is not on the PATH; run `.ci/install bench`"))
}

/// Measures, prints a table for each load, and returns the figures.
pub fn run(options: &GatewayOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    if let Some(why) = missing_prerequisite() {
        bail!("{why}");
    }
    let proxies = [Proxy::Synod, Proxy::Nginx, Proxy::Haproxy];
    let (services, mut figures) = (Services::start(synod, work)?, json!({}));
    for &load in &options.loads {
        let value = load.to_possible_value().context("every load has a name")?;
        println!("\n{}", value.get_help().cloned().unwrap_or_default());
        if matches!(load, Load::MeshGet | Load::MeshGrpc) {
            figures[value.get_name()] = mesh::run(&services, options, load)?;
            continue;
        }
        let mut runs: Vec<_> = proxies.iter().map(|proxy| (*proxy, Vec::new())).collect();
        for _ in 0..options.rounds {
            for (proxy, runs) in &mut runs {
                let server = services.start_proxy(*proxy, load == Load::Grpc)?;
                let measured = load.measure(&server, options, &services.folder);
                runs.push(
                    measured
                        .with_context(|| format!("{proxy:?}: {}", server.process.log_tail()))?,
                );
            }
        }
        figures[value.get_name()] = report(load, &runs)?;
    }
    Ok(figures)
}

/// Synod's runs come first.
fn report(load: Load, all: &[(Proxy, Vec<Measurement>)]) -> Result<Value> {
    let headings =
        ["proxy", "requests/s", "CPU µs/request", "p99 ms", "peak MB", "Synod over it", ""];
    let (mut table, mut figures) = (Table::new(1, &headings), json!({}));
    for (proxy, runs) in all {
        let spread =
            |figure: fn(&Measurement) -> f64| Spread::of(runs.iter().map(figure)).context("no run");
        let (rate, cpu) = (spread(|run| run.rate)?, spread(|run| run.cpu_micros)?);
        let (p99, memory) = (spread(|run| run.p99_ms)?, spread(|run| run.peak_megabytes)?);
        let ratios = all[0].1.iter().zip(runs).map(|(synod, peer)| synod.rate / peer.rate);
        let ratio = Spread::of(ratios).context("no run")?;
        table.row(vec![
            proxy.name().to_owned(),
            format!("{:.0}", rate.median),
            format!("{:.1}", cpu.median),
            format!("{:.2}", p99.median),
            format!("{:.0}", memory.median),
            format!("{:.2} ({:.2} to {:.2})", ratio.median, ratio.min, ratio.max),
            target(load, *proxy).map(|target| target.verdict(ratio.median)).unwrap_or_default(),
        ]);
        figures[format!("{proxy:?}")] = json!({
            "requests_per_second": rate.json(),
            "cpu_micros_per_request": cpu.json(),
            "p99_ms": p99.json(),
            "peak_megabytes": memory.json(),
            "synod_over_it": ratio.json(),
        });
    }
    println!("{table}");
    Ok(figures)
}

fn target(load: Load, peer: Proxy) -> Option<Target> {
    match (load, peer) {
        (_, Proxy::Synod) | (Load::Connections, _) => None,
        (Load::MeshGet | Load::MeshGrpc, _) => Some(MESH_OVER_HAPROXY),
        (Load::OneClient, _) => Some(GATEWAY_ONE_CLIENT),
        (Load::Get, Proxy::Haproxy) => Some(GATEWAY_GETS_OVER_HAPROXY),
        (Load::Get, Proxy::Nginx) | (Load::Grpc, _) => Some(GATEWAY_OVER_PEERS),
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// All cores but the proxy's, for `taskset -c`.
fn other_cores() -> String {
    format!("1-{}", cores() - 1)
}

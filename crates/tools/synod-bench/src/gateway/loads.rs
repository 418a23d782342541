//! Runs wrk and h2load against a proxy. A run with a failed request is an error.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use synod_base::units::go_duration;

use super::servers::{MESSAGE, MESSAGE_FILE, Server};
use super::{GatewayOptions, other_cores};
use crate::work_dir::output;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Load {
    /// Small GETs over 64 HTTP/1.1 connections.
    Get,
    /// Small GETs, one at a time.
    OneClient,
    /// Unary gRPC calls, 16 at a time on each of 8 connections.
    Grpc,
    /// One GET per second on each of many connections.
    Connections,
    /// The GETs through two proxies with mutual TLS.
    MeshGet,
    /// The gRPC calls through two proxies with mutual TLS.
    MeshGrpc,
}

pub struct Measurement {
    pub rate: f64,
    pub cpu_micros: f64,
    pub p99_ms: f64,
    pub peak_megabytes: f64,
}

impl Load {
    pub fn warm_up(self, proxy: &Server, options: &GatewayOptions, folder: &Path) -> Result<()> {
        let options = GatewayOptions { seconds: WARM_UP_SECONDS, loads: Vec::new(), ..*options };
        self.measure(proxy, &options, folder).map(drop)
    }

    pub fn measure(
        self,
        proxy: &Server,
        options: &GatewayOptions,
        folder: &Path,
    ) -> Result<Measurement> {
        let (GatewayOptions { seconds, connections, .. }, address) = (options, proxy.address);
        let cpu_before = proxy.process.cpu();
        let (requests, rate, p99_ms) = match self {
            Load::Get | Load::MeshGet => {
                wrk(&format!("-t1 -c64 -d{seconds} http://{address}/"), folder)?
            }
            Load::OneClient => wrk(&format!("-t1 -c1 -d{seconds} http://{address}/"), folder)?,
            Load::Grpc | Load::MeshGrpc => {
                let call =
                    format!("-d {MESSAGE_FILE} -H content-type:application/grpc -H te:trailers");
                h2load(
                    &format!("-c8 -m16 -D{seconds} {call} http://{address}/{MESSAGE_FILE}"),
                    folder,
                )?
            }
            Load::Connections => {
                // The connections open over one second, which spreads their requests evenly.
                let (total, step) = (connections * (seconds + 1), connections.div_ceil(200));
                let pace = format!("--rps 1 -r{step} --rate-period 5ms");
                h2load(&format!("--h1 -c{connections} -n{total} {pace} http://{address}/"), folder)?
            }
        };
        Ok(Measurement {
            rate,
            cpu_micros: (proxy.process.cpu() - cpu_before).as_secs_f64() * 1e6 / requests,
            p99_ms,
            peak_megabytes: proxy.process.max_resident_bytes() as f64 / 1e6,
        })
    }
}

/// Requests, requests per second, and the p99 in milliseconds.
type Figures = (f64, f64, f64);

pub fn wrk(arguments: &str, folder: &Path) -> Result<Figures> {
    let report = generate(&format!("wrk --latency --timeout 30s {arguments}"), folder)?;
    ensure!(!report.contains("Non-2xx") && !report.contains("Socket errors"), "{report}");
    let after = |label| report.split_whitespace().skip_while(|word| *word != label).nth(1);
    let p99 = after("99%").and_then(go_duration).context("wrk reports no p99")?;
    let rate = after("Requests/sec:").context("wrk reports no rate")?.parse()?;
    Ok((number_before(&report, " requests in")?, rate, p99.as_secs_f64() * 1e3))
}

fn h2load(arguments: &str, folder: &Path) -> Result<Figures> {
    fs::write(folder.join("latencies"), "")?;
    let report = generate(&format!("h2load --log-file latencies {arguments}"), folder)?;
    let requests = number_before(&report, " succeeded")?;
    // A failed gRPC call has the status 200, but no message.
    let has_bodies = number_before(&report, ") data")? >= requests * MESSAGE.len() as f64;
    ensure!(report.contains(" 0 failed") && has_bodies, "{report}");
    let log = fs::read_to_string(folder.join("latencies"))?;
    let mut micros: Vec<u32> =
        log.lines().filter_map(|line| line.split('\t').nth(2)?.parse().ok()).collect();
    ensure!(!micros.is_empty(), "h2load logged no request");
    let rank = micros.len() * 99 / 100;
    let p99_ms = f64::from(*micros.select_nth_unstable(rank).1) / 1e3;
    Ok((requests, number_before(&report, " req/s")?, p99_ms))
}

fn generate(line: &str, folder: &Path) -> Result<String> {
    let mut command = Command::new("taskset");
    command.args(["-c", &other_cores()]).args(line.split(' ')).current_dir(folder);
    Ok(String::from_utf8(output(&mut command)?)?)
}

fn number_before(report: &str, label: &str) -> Result<f64> {
    let number = || report.split_once(label)?.0.rsplit([' ', '(']).next()?.parse().ok();
    number().with_context(|| format!("no number before {label:?} in {report}"))
}

const WARM_UP_SECONDS: u32 = 6;

//! Two mesh proxies beside two HAProxies with mutual TLS. Both proxies of a pair share the first core. The
//! HAProxies use identities from the same cluster, add a request ID and pass on the caller's subject.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::loads::{Load, Measurement};
use super::servers::{Proxy, Server, Services, write};
use super::{GatewayOptions, report};
use crate::kv::cluster::free_addresses;
use crate::targets::MESH_PROXY_MEGABYTES;

/// Prints a table with the CPU time of both proxies and the memory of the larger, and then that of each.
pub fn run(services: &Services, options: &GatewayOptions, load: Load) -> Result<Value> {
    services.synod(&["mesh", "allow", "caller", "*"])?;
    let mut runs = [Proxy::Synod, Proxy::Haproxy].map(|proxy| (proxy, Vec::new()));
    let mut peaks = [[0_f64; 3]; 2];
    for round in 0..options.rounds {
        for ((proxy, runs), peaks) in runs.iter_mut().zip(&mut peaks) {
            let pair = match proxy {
                Proxy::Synod => start_synod(services, load, round)?,
                _ => start_haproxy(services, load)?,
            };
            runs.push(measure(&pair, services, options, load).context(proxy.name())?);
            for (peak, server) in peaks.iter_mut().zip(&pair) {
                *peak = peak.max(megabytes(server));
            }
            peaks[2] = peaks[2].max(pair[1].process.resident_file_bytes() as f64 / 1e6);
        }
    }
    let mut figures = report(load, &runs)?;
    for ((proxy, _), [caller, callee, files]) in runs.iter().zip(peaks) {
        println!(
            "{}: at most {caller:.1} MB resident at the caller, {callee:.1} MB at the service, \
             of which {files:.1} MB are shared pages of program files",
            proxy.name()
        );
        figures[format!("{proxy:?}")]["peak_megabytes_of_each"] = json!([caller, callee]);
    }
    println!("Synod's memory: {}", MESH_PROXY_MEGABYTES.verdict(peaks[0][0].max(peaks[0][1])));
    Ok(figures)
}

fn measure(
    [caller, callee]: &[Server; 2],
    services: &Services,
    options: &GatewayOptions,
    load: Load,
) -> Result<Measurement> {
    // HAProxy needs seconds for its handshakes, and then keeps the connections.
    load.warm_up(caller, options, &services.folder)?;
    let before = callee.process.cpu();
    let mut run = load
        .measure(caller, options, &services.folder)
        .with_context(|| caller.process.log_tail())?;
    let requests = run.rate * f64::from(options.seconds);
    run.cpu_micros += (callee.process.cpu() - before).as_secs_f64() * 1e6 / requests;
    run.peak_megabytes = run.peak_megabytes.max(megabytes(callee));
    Ok(run)
}

fn start_synod(services: &Services, load: Load, round: u32) -> Result<[Server; 2]> {
    let (addresses, app) = (free_addresses(2)?, services.address(load == Load::MeshGrpc));
    let start = |flags: String, address| {
        let (synod, line) = (
            services.synod.to_string_lossy(),
            format!("mesh proxy {flags}={address} --endpoints={}", services.node.address),
        );
        let words = Vec::from_iter([&*synod].into_iter().chain(line.split(' ')));
        let mut server = Server::start("0", &words, address, &services.folder)?;
        server.process.wait_until_ready().map(|_| server)
    };
    // The proxy of an earlier run stays registered until its lease ends.
    let service = format!("service-{}-{round}", app.port());
    let callee = start(format!("{service} --app={app} --listen"), addresses[1])?;
    Ok([start(format!("caller --upstream {service}"), addresses[0])?, callee])
}

fn start_haproxy(services: &Services, load: Load) -> Result<[Server; 2]> {
    let (addresses, folder, is_grpc) =
        (free_addresses(2)?, &services.folder, load == Load::MeshGrpc);
    let (plain, alpn) = if is_grpc { ("proto h2", "h2") } else { ("", "http/1.1") };
    let tls = |service: &str| {
        let own = folder.join(service).to_string_lossy().into_owned();
        services.synod(&["mesh", "identity", service, &own])?;
        anyhow::Ok(format!(
            "{} ssl crt '{own}/identity.pem' ca-file '{own}/roots.pem' verify required alpn {alpn}",
            addresses[1]
        ))
    };
    let start = |index: usize, bind: &str, rules: &str, server: &str| {
        let config = include_str!("mesh.cfg")
            .replace("@BIND", bind)
            .replace("@RULES", rules)
            .replace("@SERVER", server);
        let file = write(folder, &format!("mesh-{index}.cfg"), &config)?;
        Server::start("0", &["haproxy", "-db", "-f", &file], addresses[index], folder)
    };
    let callee =
        start(1, &tls("callee")?, SET_CALLER, &format!("{} {plain}", services.address(is_grpc)))?;
    Ok([start(0, &format!("{} {plain}", addresses[0]), SET_ID, &tls("caller")?)?, callee])
}

fn megabytes(server: &Server) -> f64 {
    server.process.max_resident_bytes() as f64 / 1e6
}

const SET_CALLER: &str = "http-request set-header Caller %[ssl_c_s_dn]";
const SET_ID: &str = "http-request set-header X-Request-Id %[uuid]";

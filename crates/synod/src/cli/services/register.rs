//! `synod services register`: flags become an instance.

use std::io::Write;
use std::time::Duration;

use clap::{ArgGroup, Args};
use synod::registry::{Check, Instance, Probe, Registry};

use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::signals::{INTERRUPTED, StopSignals};
use crate::cli::{Outcome, parse};

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("checks").multiple(true)))]
#[command(
    after_help = "Prints the instance ID. An instance with health checks receives requests once they pass.

Examples:
  synod services register db 10.0.0.5:5432 --tcp --zone a --tag primary
  synod services register web 10.0.0.7:80 --http /health --interval 2s --deregister-after 1h
  synod services register cache 10.0.0.9:6379 --lease 10s    registered while this command runs"
)]
pub struct Register {
    /// Service name
    service: String,
    /// Address of the instance
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// Instance ID [default: SERVICE-HOST-PORT]
    #[arg(long)]
    id: Option<String>,
    /// Zone of the instance; clients in the same zone may prefer it
    #[arg(long)]
    zone: Option<String>,
    /// Share of requests relative to other instances
    #[arg(long, value_name = "N", default_value_t = 1)]
    weight: u16,
    /// Maximum number of concurrent requests from one Rust client channel [default: unlimited]
    #[arg(long, value_name = "N")]
    capacity: Option<u32>,
    /// Tag for filtering instances; may be repeated
    #[arg(long)]
    tag: Vec<String>,
    /// Metadata for clients; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    /// Keep running and renew the registration; Ctrl-C drains and removes the instance, and if the
    /// process is killed, the instance expires within this time
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    lease: Option<Duration>,
    /// Check that an HTTP GET returns a 2xx status
    #[arg(long, value_name = "PATH|URL", group = "checks")]
    http: Option<String>,
    /// Check that the instance accepts TCP connections
    #[arg(long, group = "checks")]
    tcp: bool,
    /// Check with the gRPC health checking protocol
    #[arg(long, group = "checks")]
    grpc: bool,
    /// Check by running a shell command on a node; the nodes must be started with --check-commands
    #[arg(long, value_name = "COMMAND", group = "checks")]
    exec: Option<String>,
    /// Check that `synod services report` is called at least this often
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, group = "checks")]
    ttl: Option<Duration>,
    /// Interval between health checks
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, default_value = "10s")]
    interval: Duration,
    /// Timeout after which a health check fails
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, default_value = "10s")]
    check_timeout: Duration,
    /// Deregister the instance after a check has been critical for this long
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, requires = "checks")]
    deregister_after: Option<Duration>,
    #[command(flatten)]
    cluster: Cluster,
}

impl Register {
    pub async fn run(self) -> Outcome {
        let instance = self.instance()?;
        let registry = Registry::new(&self.cluster.connect()?);
        let Some(lease) = self.lease else {
            registry.register(&instance).await?;
            return Ok(writeln!(std::io::stdout(), "{}", instance.id)?);
        };
        let mut stop = StopSignals::listen()?;
        let announcement = registry.announce(&instance, whole_seconds(lease)).await?;
        writeln!(std::io::stdout(), "{}", instance.id)?;
        stop.next().await;
        tokio::select! {
            left = announcement.leave(DRAIN_TIMEOUT) => Ok(left?),
            () = stop.next() => Err(Failure::Code(INTERRUPTED)),
        }
    }

    fn instance(&self) -> Result<Instance, Failure> {
        let plain = Instance::new(&self.service, &self.address)?;
        Ok(Instance {
            checks: self.checks(&plain.address()),
            id: self.id.clone().unwrap_or(plain.id),
            zone: self.zone.clone().unwrap_or_default(),
            weight: self.weight,
            capacity: self.capacity.unwrap_or(0),
            tags: self.tag.clone(),
            metadata: self.meta.iter().cloned().collect(),
            ..plain
        })
    }

    fn checks(&self, address: &str) -> Vec<Check> {
        let get = |url: &String| match url.starts_with('/') {
            true => Probe::get(format!("http://{address}{url}")),
            false => Probe::get(url),
        };
        let (address, service) = (address.to_owned(), String::new());
        let grpc =
            Probe::Grpc { address: address.clone(), service, tls: false, skip_verify: false };
        let shell = |text| Probe::Exec { command: vec!["sh".into(), "-c".into(), text] };
        let probes = [
            ("http", self.http.as_ref().map(get)),
            ("tcp", self.tcp.then_some(Probe::Tcp { address })),
            ("grpc", self.grpc.then_some(grpc)),
            ("exec", self.exec.clone().map(shell)),
            ("ttl", self.ttl.map(|ttl| Probe::Ttl { seconds: whole_seconds(ttl) })),
        ];
        let check = |(id, probe): (&str, Option<Probe>)| {
            Some(Check {
                interval_ms: self.interval.as_millis() as u64,
                timeout_ms: self.check_timeout.as_millis() as u64,
                deregister_after_ms: self.deregister_after.unwrap_or_default().as_millis() as u64,
                ..Check::new(id, probe?)
            })
        };
        probes.into_iter().filter_map(check).collect()
    }
}

fn whole_seconds(time: Duration) -> i64 {
    time.as_secs_f64().ceil() as i64
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

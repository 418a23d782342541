//! Runs health checks. Each opens a new connection, as a new caller would. Response bodies are discarded,
//! so that a check cannot be used to read through the node.

use std::error::Error;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::process::Stdio;
use std::sync::{Arc, OnceLock};

use axum::http::{Request, StatusCode};
use futures_util::FutureExt;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};
use synod_client::Access;
use synod_client::remote::connect_for_http2;
use synod_client::tls::{PemError, Tls, Trust};
use synod_net::descriptors::check_backend_socket;
use synod_net::http_client::{HttpClient, drive};
use synod_proto::grpc::health::v1::HealthCheckRequest;
use synod_proto::grpc::health::v1::health_check_response::ServingStatus;
use synod_proto::grpc::health::v1::health_client::HealthClient;
use synod_registry::{CheckResult, Probe, Prober, Status};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::http_check::HttpCheck;

/// Probes over HTTP, TCP and gRPC, and by programs.
#[derive(Clone, Debug)]
pub struct Probes {
    runs_commands: bool,
    /// The machine's authorities are read until that has succeeded once.
    system: Arc<OnceLock<Tls>>,
}

/// Unless descriptors have run out, the check is critical and shows the error's text.
type ProbeResult = Result<CheckResult, Box<dyn Error + Send + Sync>>;

impl Probes {
    /// If it runs commands, whoever may register an instance runs programs with this process's rights.
    #[must_use]
    pub fn new(runs_commands: bool) -> Self {
        Probes { runs_commands, system: Arc::default() }
    }

    async fn run_probe(&self, probe: &Probe) -> ProbeResult {
        match probe {
            Probe::Http { url, method, headers, body, skip_verify } => {
                self.http(HttpCheck::new(url, method, headers, body)?, *skip_verify).await
            }
            Probe::Tcp { address } => {
                TcpStream::connect(address).await?;
                Ok(CheckResult::new(Status::Passing, "connected"))
            }
            Probe::Grpc { address, service, tls, skip_verify } => {
                grpc(address, service, &self.access(*tls, *skip_verify)?).await
            }
            Probe::Exec { command } if self.runs_commands => exec(command).await,
            Probe::Exec { .. } => {
                Err("command checks are disabled; start the node with --check-commands".into())
            }
            Probe::Ttl { .. } | Probe::Told => {
                Err("this check cannot be probed; its status must be reported".into())
            }
        }
    }

    async fn http(&self, mut check: HttpCheck, skip_verify: bool) -> ProbeResult {
        let code = loop {
            let (request, access) = (check.request()?, self.access(check.url.is_tls, skip_verify)?);
            let client = HttpClient::new(&access).go_compatible();
            let response = client.send(&check.url.address(), request).await?;
            if !check.follow(&response)? {
                break response.status();
            }
        };
        let status = match code {
            StatusCode::TOO_MANY_REQUESTS => Status::Warning,
            _ if code.is_success() => Status::Passing,
            _ => Status::Critical,
        };
        Ok(CheckResult::new(status, &format!("HTTP {code}")))
    }

    fn access(&self, is_tls: bool, skip_verify: bool) -> Result<Access, PemError> {
        let tls = |trust| Tls::new(&trust, None);
        let tls = match (is_tls, skip_verify) {
            (false, _) => None,
            (true, true) => Some(tls(Trust::Anybody)?),
            (true, false) => {
                let read = self.system.get().cloned().map_or_else(|| tls(Trust::System), Ok)?;
                Some(self.system.get_or_init(|| read).clone())
            }
        };
        Ok(Access { tls, credentials: None })
    }
}

impl Prober for Probes {
    fn is_able(&self, probe: &Probe) -> bool {
        self.runs_commands || !matches!(probe, Probe::Exec { .. })
    }

    async fn probe(&self, probe: &Probe) -> CheckResult {
        let found = self.run_probe(probe).await;
        found.unwrap_or_else(|error| CheckResult::new(Status::Critical, &error.to_string()))
    }

    async fn try_probe(&self, probe: &Probe) -> io::Result<CheckResult> {
        // The probe's socket gets the same number as this one, unless another thread is faster.
        let spare = UnixDatagram::unbound()?;
        check_backend_socket(&spare)?;
        drop(spare);
        self.run_probe(probe).await.or_else(|error| result_of_failure(&error.to_string()))
    }
}

/// Fails if the cause is a lack of descriptors here. Some clients pass on only the text of an OS error.
fn result_of_failure(why: &str) -> io::Result<CheckResult> {
    let own = [Errno::MFILE, Errno::NFILE].map(io::Error::from);
    if let Some(error) = own.into_iter().find(|error| why.contains(&error.to_string())) {
        return Err(error);
    }
    // The resolver reports a lack of descriptors as an unknown name.
    UnixDatagram::unbound()?;
    Ok(CheckResult::new(Status::Critical, why))
}

async fn grpc(address: &str, service: &str, access: &Access) -> ProbeResult {
    let stream = TokioIo::new(connect_for_http2(address, access).await?);
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).boxed().await?;
    let send = move |request: Request<tonic::body::Body>| sender.send_request(request);
    let scheme = if access.tls.is_some() { "https" } else { "http" };
    let origin = format!("{scheme}://{address}").parse()?;
    let mut health = HealthClient::with_origin(tower::service_fn(send), origin);
    let answer =
        drive(connection.boxed(), health.check(HealthCheckRequest { service: service.into() }))
            .await;
    let reported = match answer {
        Ok(answer) => answer.into_inner().status(),
        // This text is the instance's, which may have run out of descriptors itself.
        Err(error) => {
            let why = format!("{:?}: {}", error.code(), error.message());
            return Ok(CheckResult::new(Status::Critical, &why));
        }
    };
    let status =
        if reported == ServingStatus::Serving { Status::Passing } else { Status::Critical };
    Ok(CheckResult::new(status, reported.as_str_name()))
}

async fn exec(words: &[String]) -> ProbeResult {
    let (program, arguments) = words.split_first().ok_or("the check's command is empty")?;
    let (writer, mut reported) = tokio::net::unix::pipe::pipe()?;
    let writer = writer.into_blocking_fd()?;
    let started = Command::new(program)
        .args(arguments)
        .process_group(0)
        .stdin(Stdio::null())
        .stderr(writer.try_clone()?)
        .stdout(writer)
        .spawn();
    let mut running = Running(started.map_err(|error| format!("cannot run `{program}`: {error}"))?);
    let mut output = Vec::new();
    (&mut reported).take(MAX_OUTPUT_BYTES).read_to_end(&mut output).await?;
    tokio::io::copy(&mut reported, &mut tokio::io::sink()).await?;
    let status = match running.0.wait().await?.code() {
        Some(0) => Status::Passing,
        Some(1) => Status::Warning,
        _ => Status::Critical,
    };
    Ok(CheckResult::new(status, String::from_utf8_lossy(&output).trim_end()))
}

/// Killed with its children when its time is over.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It has an id until it was waited for, and so long that is nobody else's.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _may_have_ended = kill_process_group(group, Signal::KILL);
        }
    }
}

const MAX_OUTPUT_BYTES: u64 = 4 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_descriptors_is_no_failure_of_the_instance() {
        let status = |errno: Errno| {
            let why = format!("cannot connect: {}", io::Error::from(errno));
            result_of_failure(&why).ok().map(|result| result.status)
        };
        let found = [Errno::MFILE, Errno::NFILE, Errno::CONNREFUSED].map(status);
        assert_eq!(found, [None, None, Some(Status::Critical)]);
    }
}

//! [`CertificateMonitor`]: checks all certificates of a process, logs their problems and exports metrics.
//!
//! It uses the machine's clock, as TLS does. Readers get the last result, and never wait for a file.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_base::lock;
use synod_client::background::LoopStatus;
use synod_client::system_time;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Certificate;
use crate::tls::IdentityFiles;

/// Clones share their state.
#[derive(Clone, Default)]
pub struct CertificateMonitor {
    sources: Arc<Mutex<Vec<Source>>>,
    last: Arc<Mutex<Vec<Checked>>>,
}

type Source = Box<dyn Fn() -> Vec<Certificate> + Send>;

struct Checked {
    certificate: Certificate,
    problem: Option<(&'static str, String)>,
}

impl CertificateMonitor {
    /// Each check calls `source`, on a thread that may block.
    pub fn add(&self, source: impl Fn() -> Vec<Certificate> + Send + 'static) {
        lock(&self.sources).push(Box::new(source));
    }

    /// Adds a certificate whose files are reloaded when they change.
    pub fn add_identity(&self, name: &'static str, files: Option<IdentityFiles>) {
        self.add(move || files.iter().map(|own| Certificate::from_identity(name, own)).collect());
    }

    /// Adds a file of CAs that is reloaded when it changes.
    pub fn add_authorities(&self, name: &'static str, file: Option<PathBuf>) {
        self.add(move || file.iter().map(|path| Certificate::from_file(name, path)).collect());
    }

    /// A sentence for each certificate that needs attention.
    pub fn problems(&self) -> Vec<String> {
        lock(&self.last).iter().filter_map(|one| Some(one.problem.as_ref()?.1.clone())).collect()
    }

    /// Checks until it is dropped. A problem is logged when it appears, and then daily.
    pub async fn run(&self) -> Infallible {
        let status = LoopStatus::periodic("certificate-checks");
        loop {
            let mut logged = Vec::new();
            for _ in 0..LOG_INTERVAL.as_secs() / CHECK_INTERVAL.as_secs() {
                let monitor = self.clone();
                status.record(spawn_blocking(move || monitor.check()).await);
                let problems = self.problems();
                for problem in problems.iter().filter(|one| !logged.contains(*one)) {
                    tracing::warn!("{}", problem.replace(char::is_control, " "));
                }
                logged = problems;
                sleep(CHECK_INTERVAL).await;
            }
        }
    }

    fn check(&self) {
        let (now, mut checked) = (system_time(), Vec::new());
        for certificate in lock(&self.sources).iter().flat_map(|source| source()) {
            checked.push(Checked { problem: certificate.problem(now), certificate });
        }
        *lock(&self.last) = checked;
    }
}

impl Collector for CertificateMonitor {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let last = lock(&self.last);
        let count = last.iter().filter(|one| one.problem.is_some()).count() as i64;
        let help = "Certificates that expire soon, have expired, or cannot be loaded or renewed.";
        out.encode_descriptor("synod_certificate_problems", help, None, Gauge)?
            .encode_gauge(&count)?;
        if last.is_empty() {
            return Ok(());
        }
        let help = "1, with the status valid, expiring, expired or failing.";
        let mut family = out.encode_descriptor("synod_certificate_status", help, None, Gauge)?;
        for Checked { certificate, problem } in last.iter() {
            let status = problem.as_ref().map_or("valid", |(status, _)| *status);
            let labels = [("certificate", certificate.name.as_str()), ("status", status)];
            family.encode_family(&labels)?.encode_gauge(&1_i64)?;
        }
        let name = "synod_certificate_expiry_timestamp_seconds";
        let mut family = out.encode_descriptor(name, "Unix time of the expiry.", None, Gauge)?;
        for Checked { certificate, .. } in last.iter() {
            let Some(valid) = &certificate.valid else { continue };
            let labels = [("certificate", certificate.name.as_str())];
            family.encode_family(&labels)?.encode_gauge(&(valid.end.as_secs() as i64))?;
        }
        Ok(())
    }
}

impl fmt::Debug for CertificateMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CertificateMonitor")
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_hours(24);

//! Issues a node's certificates, and renews them after a third of their lifetime. The ports reload the files
//! for new connections, and open connections stay.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use synod_client::background::LoopStatus;

use super::PkiError;
use super::authority::{Authority, Ca, Issued};
use super::directory::{CLIENT, CLIENT_CA, Directory, PEER, PEER_CA, SERVER};

#[derive(Clone)]
pub(super) struct Renewal {
    pub authority: Arc<Authority>,
    pub files: Directory,
    pub hosts: Vec<String>,
    pub lifetime: Duration,
}

impl Renewal {
    /// Returns when the certificates' lifetime began. Blocks on the file system.
    pub fn issue(&self) -> Result<SystemTime, PkiError> {
        let now = SystemTime::now();
        for (name, ca) in [(PEER_CA, Ca::Peers), (CLIENT_CA, Ca::Clients)] {
            if !self.has_ca(name, ca) {
                self.files.write(name, &self.authority.certificate(ca)?)?;
            }
        }
        for (name, ca) in [(PEER, Ca::Peers), (SERVER, Ca::Clients), (CLIENT, Ca::Clients)] {
            let hosts: &[String] = if name == CLIENT { &[] } else { &self.hosts };
            let Issued { certificate, key } =
                self.authority.issue(ca, None, hosts, self.lifetime)?;
            self.files.write(name, &format!("{certificate}{key}"))?;
        }
        Ok(now)
    }

    /// False also for an unreadable file, which must not prevent renewals.
    pub fn has_ca(&self, name: &str, ca: Ca) -> bool {
        let read = self.files.read(name).inspect_err(|error| tracing::warn!("{error}"));
        read.ok().flatten().is_some_and(|pem| self.authority.is_trusted_by(ca, &pem))
    }

    /// Follows the wall clock, as verifiers do, so it also renews after that clock has jumped.
    pub async fn run(self, mut issued_at: Option<SystemTime>) {
        let status = LoopStatus::periodic("certificate-renewal");
        loop {
            tokio::time::sleep((self.lifetime / 20).min(MAX_CHECK_INTERVAL)).await;
            if issued_at.is_some_and(|at| at.elapsed().is_ok_and(|age| age < self.lifetime / 3)) {
                status.succeed();
                continue;
            }
            let renewal = self.clone();
            match tokio::task::spawn_blocking(move || renewal.issue()).await {
                Ok(issued) => issued_at = status.record(issued),
                Err(error) => status.fail(error),
            }
        }
    }
}

const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(10);

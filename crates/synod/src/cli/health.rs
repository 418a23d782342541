//! `synod health`: the readiness check as a command, for containers that have no HTTP client.

use std::io::Write;

use clap::Args;
use tokio::time::timeout;

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::plain;
use super::{Outcome, http};

/// Check that every given node is ready to serve, as /readyz does
#[derive(Args, Debug)]
#[command(after_help = "An endpoint is a client port or a metrics port.

Example:
  synod health --endpoints http://127.0.0.1:2381")]
pub struct Health {
    #[command(flatten)]
    cluster: Cluster,
}

impl Health {
    pub fn run(self) -> Outcome {
        let access = self.cluster.access.read()?;
        block_on(async {
            for endpoint in &self.cluster.endpoints {
                let request = http::ask(endpoint, "/readyz", &access, None, MAX_BYTES);
                let reason = match timeout(self.cluster.timeout, request).await {
                    Ok(Ok((status, _))) if status.is_success() => {
                        writeln!(std::io::stdout(), "{endpoint} is ready")?;
                        continue;
                    }
                    Ok(Ok((_, body))) => plain(String::from_utf8_lossy(&body).trim()),
                    Ok(Err(error)) => error,
                    Err(_) => "the request timed out".to_owned(),
                };
                return Err(Failure::Failed(format!("{endpoint} is not ready: {reason}")));
            }
            Ok(())
        })
    }
}

const MAX_BYTES: usize = 4096;

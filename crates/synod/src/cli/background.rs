//! Submits a job to a cluster and prints its ID without waiting. `synod jobs wait` can wait later.

use std::io::Write;

use serde_json::json;
use synod::jobs::JobSpec;
use synod::jobs::cluster::JobId;
use synod::server::{SubmitError, submit_job};

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::failure::Failure;

/// Submits a job; its name, or why there is none.
pub fn submit_detached(
    spec: &JobSpec,
    cluster: &Cluster,
) -> Result<Result<JobId, SubmitError>, Failure> {
    block_on(async {
        let kv = cluster.connect()?;
        Ok(submit_job(&kv, spec).await)
    })
}

/// How much is said of a job that was left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputStyle {
    /// Its name on stdout, on stderr how to wait for it.
    Usual,
    /// Only the job ID.
    Quiet,
    /// An object with its name.
    Json,
}

/// Prints the ID of a submitted job.
pub fn print_job_id(id: &JobId, style: OutputStyle) -> Outcome {
    let mut out = std::io::stdout().lock();
    match style {
        OutputStyle::Json => writeln!(out, "{}", json!({ "id": id }))?,
        OutputStyle::Usual | OutputStyle::Quiet => writeln!(out, "{id}")?,
    }
    out.flush()?;
    if style == OutputStyle::Usual {
        eprintln!("synod: job {id} is running in the background; wait with: synod jobs wait {id}");
    }
    Ok(())
}

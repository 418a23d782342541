//! The client's side of a job on a cluster: submit, cancel, try again. How it is followed is in
//! `following.rs`.
//!
//! The job's record is written once; everything else is done by the nodes. If the client goes away the
//! job goes on.

use std::path::PathBuf;

use synod_base::Revision;
use synod_client::{ClientError, Kv};
use synod_jobs::builtin::is_planned_with_its_files;
use synod_jobs::cluster::bounds::MAX_SPEC_BYTES;
use synod_jobs::cluster::destination::no_staging_folder;
use synod_jobs::cluster::file_pack::CacheFile;
use synod_jobs::cluster::names::JobKey;
use synod_jobs::cluster::records::{Totals, decode, encode};
use synod_jobs::cluster::{Change, JobId, JobRecord, JobState};
use synod_jobs::input::{check_name, local_path, scheme_of};
use synod_jobs::task::MAX_ATTEMPTS;
use synod_jobs::{Counters, JobError, JobSpec, JobSummary, Jobs, Progress};
use synod_state::auth::Access;
use thiserror::Error;

use super::following::Following;
use super::host::build_of_this_program;
use super::permissions::needed_for_urls;
use super::retry::with_retries;
use super::sending::{Stored, gone, remove, send};
use super::stores::{is_file_url, local_stores};

/// The environment variable that names the team of a user's jobs.
pub const TEAM_VARIABLE: &str = "SYNOD_JOB_TEAM";

/// Why a submitted job has no result.
#[derive(Debug, Error)]
pub enum SubmitError {
    /// A request to the cluster failed. The job may still run.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// The job failed, or was refused.
    #[error(transparent)]
    Job(#[from] JobError),
}

/// Runs a built-in job on the nodes of a cluster and returns when its output is complete, or removed.
///
/// Paths of inputs and output must mean the same files on every node; relative ones are taken from this
/// process's folder. Other files that the job needs are sent with it.
/// `progress` shows how far the job is, and cancels it. Memory is per node; the spec's `slots` and
/// `spill_folder` are the nodes' own business and not looked at.
pub async fn submit<K: Kv>(
    kv: &K,
    spec: &JobSpec,
    progress: &Progress,
) -> Result<JobSummary, SubmitError> {
    submit_with(kv, spec, progress, &Jobs::built_in()).await
}

/// Like [`submit`], for one of `jobs`; see [`submit_job_with`].
pub async fn submit_with<K: Kv>(
    kv: &K,
    spec: &JobSpec,
    progress: &Progress,
    jobs: &Jobs,
) -> Result<JobSummary, SubmitError> {
    progress.check_cancelled()?;
    let id = submit_job_with(kv, spec, jobs).await?;
    follow_job(kv, id, progress).await
}

/// Submits a built-in job without waiting for it. Other jobs can name the returned ID as a dependency.
pub async fn submit_job<K: Kv>(kv: &K, spec: &JobSpec) -> Result<JobId, SubmitError> {
    submit_job_with(kv, spec, &Jobs::built_in()).await
}

/// Submits a job of these and does not wait for it.
///
/// One of the program's own is planned and run by workers that are this same program, by the checksum of
/// its file, and by no others; it fails if there is none for 30 seconds. A job
/// that prepares its spec or takes several passes is submitted pass by pass, see [`Jobs::run_passes`].
///
/// The job belongs to the team in the environment variable `SYNOD_JOB_TEAM`, if that is set.
pub async fn submit_job_with<K: Kv>(
    kv: &K,
    spec: &JobSpec,
    jobs: &Jobs,
) -> Result<JobId, SubmitError> {
    let team = std::env::var_os(TEAM_VARIABLE).filter(|team| !team.is_empty());
    let team = team.map(|team| team.to_string_lossy().into_owned());
    submit_for_team(kv, spec, jobs, team.as_deref()).await
}

async fn submit_for_team<K: Kv>(
    kv: &K,
    spec: &JobSpec,
    jobs: &Jobs,
    team: Option<&str>,
) -> Result<JobId, SubmitError> {
    let spec = for_cluster(spec, jobs)?;
    let files = if spec.sent.is_none() { jobs.own_files(&spec)? } else { Vec::new() };
    let build = if jobs.is_own(&spec) { this_build().await } else { String::new() };
    create_job(kv, spec, files, build, team).await
}

async fn this_build() -> String {
    match tokio::task::spawn_blocking(build_of_this_program).await {
        Ok(build) => build,
        // The function does not panic, so the task could not be spawned: run it here.
        Err(_) => build_of_this_program(),
    }
}

/// Uploads the job's files, then writes its record. `build` is the program that must plan the job, or empty
/// if any can.
async fn create_job<K: Kv>(
    kv: &K,
    mut spec: JobSpec,
    files: Vec<CacheFile>,
    build: String,
    team: Option<&str>,
) -> Result<JobId, SubmitError> {
    let submitted_ms = kv.cluster_clock().now_ms();
    let id = new_job_id(team, submitted_ms)?;
    let stored = send(kv, &spec, files, &id).await;
    let stored = stored.map_err(|error| with_needed_permissions(error, &spec))?;
    spec.sent = stored.as_ref().map(|stored| stored.sent.clone());
    let record = JobRecord {
        name: spec.display_name().to_owned(),
        submitted_ms,
        runs_commands: false,
        attempts: MAX_ATTEMPTS,
        reduce_attempts: None,
        started_ms: 0,
        ended_ms: 0,
        spec,
        state: JobState::Submitted,
        epoch: 0,
        build,
        totals: Totals::default(),
    };
    let value = encode(&record).map_err(|error| JobError::BadSpec {
        what: format!("the job cannot be submitted to a cluster: {error}"),
    })?;
    let written = match value.len() {
        bytes if bytes > MAX_SPEC_BYTES => Err(too_large(bytes)),
        _ => write_record(kv, &id, value, stored.as_ref()).await,
    };
    if written.is_err() && stored.is_some() {
        remove(kv, &id).await;
    }
    written.map(|()| id).map_err(|error| with_needed_permissions(error, &record.spec))
}

/// Adds to a bare "permission denied" which permissions the job needs.
fn with_needed_permissions(mut error: SubmitError, spec: &JobSpec) -> SubmitError {
    if let SubmitError::Cluster(ClientError::Status { code, message, .. }) = &mut error
        && code == "PermissionDenied"
    {
        let urls = needed_for_urls(spec).map(|(url, permission)| match permission.access {
            Access::Read => format!(", read on {url}"),
            Access::Write => format!(", write on {url}"),
            Access::ReadWrite => format!(", readwrite on {url}"),
        });
        // A URL can need several ranges of keys.
        let mut urls = Vec::from_iter(urls);
        urls.dedup();
        let urls = urls.concat();
        *message = format!(
            "{message}; to submit this job, a user needs readwrite on the jobs of the team in \
             {TEAM_VARIABLE}{urls}"
        );
    }
    error
}

fn too_large(bytes: usize) -> SubmitError {
    let what = format!(
        "its inputs and options take {bytes} bytes, which exceeds the limit of {MAX_SPEC_BYTES} \
         for a cluster: specify directories or patterns instead of individual files"
    );
    JobError::BadSpec { what }.into()
}

/// Follows a submitted job until its output is complete, or removed; see [`submit`].
pub async fn follow_job<K: Kv>(
    kv: &K,
    id: JobId,
    progress: &Progress,
) -> Result<JobSummary, SubmitError> {
    Following::new(kv, id, progress).follow().await
}

/// Like [`follow_job`], for a job that another client may have submitted. The job is not withdrawn if no node
/// accepts it.
pub async fn wait_for_job<K: Kv>(
    kv: &K,
    id: JobId,
    progress: &Progress,
) -> Result<JobSummary, SubmitError> {
    Following::new(kv, id, progress).observing().follow().await
}

/// The result of a request to cancel a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cancelling {
    /// The job will end without output, unless its output is already published.
    Asked,
    /// It has ended before.
    Ended,
    /// There is no such job.
    Unknown,
}

/// Requests cancellation of a job. Its workers stop and its output is removed shortly afterwards.
pub async fn cancel_job<K: Kv>(kv: &K, id: &JobId) -> Result<Cancelling, ClientError> {
    loop {
        let (_, found) = kv.get(id.key(JobKey::Record)).await?;
        let Some(found) = found else { return Ok(Cancelling::Unknown) };
        let record: Option<JobRecord> = decode(&found.value);
        if record.is_some_and(|record| record.state.is_final()) {
            return Ok(Cancelling::Ended);
        }
        // The guard prevents leaving a cancel key on a job that ends concurrently.
        let change = Change::new()
            .if_unchanged(id.key(JobKey::Record), found.mod_revision)
            .put(id.key(JobKey::Cancel), "");
        let (_, result) = kv.txn(change.into_txn()).await?;
        if result.succeeded {
            return Ok(Cancelling::Asked);
        }
    }
}

/// Submits a job that failed or was cancelled once more, as a new one. A job that this program does not
/// know goes to the program that had it before.
pub async fn retry_job<K: Kv>(kv: &K, id: &JobId) -> Result<JobId, SubmitError> {
    retry_job_with(kv, id, &Jobs::built_in()).await
}

/// Like [`retry_job`], for a program with its own jobs. Those run on workers with its current build.
pub async fn retry_job_with<K: Kv>(kv: &K, id: &JobId, jobs: &Jobs) -> Result<JobId, SubmitError> {
    let refused = |what: &str| JobError::BadSpec { what: format!("job {id} {what}") };
    let (_, found) = kv.get(id.key(JobKey::Record)).await?;
    let found = found.ok_or_else(|| refused("not found: see `synod jobs list`"))?;
    let record: Option<JobRecord> = decode(&found.value);
    let record =
        record.ok_or_else(|| refused("was submitted by a different version of this program"))?;
    match record.state {
        JobState::Failed(_) | JobState::Cancelled => {
            let (team, _) = id.split_team();
            match submit_for_team(kv, &record.spec, jobs, team).await {
                Err(SubmitError::Job(JobError::UnknownJob { .. })) if !record.build.is_empty() => {
                    create_job(kv, record.spec, Vec::new(), record.build, team).await
                }
                submitted => submitted,
            }
        }
        JobState::Done(manifest) => {
            let Counters { maps_given_up, reduces_given_up, .. } = manifest.counters;
            Err(match maps_given_up + reduces_given_up {
                0 => refused("succeeded: there is nothing to retry"),
                lost => refused(&format!(
                    "completed without {lost} of its tasks: for a complete result, run it again \
                     with a different output"
                )),
            }
            .into())
        }
        _ => Err(refused("is still active: cancel it first, or wait for it to finish").into()),
    }
}

/// The spec as nodes can use it.
fn for_cluster(spec: &JobSpec, jobs: &Jobs) -> Result<JobSpec, JobError> {
    spec.check()?;
    // A retried job's module need not exist locally: it was checked at the first submission.
    if spec.sent.is_none() || !is_planned_with_its_files(spec) {
        jobs.check(spec)?;
    }
    if spec.output_is_in_store() && !is_file_url(&spec.output) && spec.staging_folder.is_none() {
        return Err(no_staging_folder(spec));
    }
    // Reject an invalid output URL without contacting the cluster.
    if let Ok(Some(store)) = local_stores(&[]).output_of(&spec.output) {
        store.check(spec)?;
    }
    let absolute = |path: &PathBuf| {
        let path = match scheme_of(path) {
            // Its name is the same everywhere.
            Some(scheme) if scheme != "file" => path.clone(),
            _ => {
                let path = local_path(path);
                std::path::absolute(path).map_err(|error| JobError::io("find", path, error))?
            }
        };
        check_name(&path).map(|()| path)
    };
    Ok(JobSpec {
        inputs: spec.inputs.iter().map(absolute).collect::<Result<_, _>>()?,
        output: absolute(&spec.output)?,
        staging_folder: spec.staging_folder.as_ref().map(absolute).transpose()?,
        slots: None,
        spill_folder: None,
        // Random, so that whoever supplies the input cannot predict it.
        table_seed: fastrand::u64(1..),
        ..spec.clone()
    })
}

/// Jobs sort by the time of their submission.
pub(crate) fn new_job_id(team: Option<&str>, now_ms: u64) -> Result<JobId, JobError> {
    let invalid = |why: &str| JobError::BadSpec { what: format!("{TEAM_VARIABLE}: {why}") };
    let prefix = team.map(JobId::team_prefix).transpose().map_err(invalid)?.unwrap_or_default();
    let name = format!("{prefix}{now_ms:012x}-{:08x}", fastrand::u32(..));
    Ok(name.parse().expect("it holds a checked name, hexadecimal digits and dashes"))
}

/// Creates the record. The ID is unique, so an existing record is from an earlier try of this call.
async fn write_record<K: Kv>(
    kv: &K,
    id: &JobId,
    value: Vec<u8>,
    stored: Option<&Stored>,
) -> Result<(), SubmitError> {
    let key = id.key(JobKey::Record);
    let mut create = Change::new().if_created_at(key.clone(), Revision(0)).put(key.clone(), value);
    if let Some(Stored { first: (piece, revision), .. }) = stored {
        create = create.if_created_at(piece.clone(), *revision);
    }
    let created = with_retries(|| async {
        let (header, result) = kv.txn(create.clone().into_txn()).await?;
        if result.succeeded || stored.is_none() {
            return Ok((header, true));
        }
        let (header, found) = kv.get(key.clone()).await?;
        Ok((header, found.is_some()))
    });
    if created.await? { Ok(()) } else { Err(gone(id).into()) }
}

//! `synod run`: a MapReduce job, in this process or on a cluster.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use synod::files::path_of_url;
use synod::jobs::cluster::JobId;
use synod::jobs::{JobError, JobSpec, JobSummary, Jobs, NoLog, Progress, only_pass};
use synod::server::{SubmitError, follow_job, local_stores_with, submit_job};
use synod_jobs::commit::SUCCESS;

use super::access::AccessFlags;
use super::background::{OutputStyle, print_job_id, submit_detached};
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::progress::View;
use super::run_flags::RunFlags;
use super::running_job::{
    CLUSTER_RATE_WINDOW, LocalContext, NODE_TIMEOUT, OnInterrupt, RATE_WINDOW, on_cluster,
    run_locally,
};
use super::signals::INTERRUPTED;
use super::store_flags::StoreFlags;
use super::summary::{Done, warn_of_given_up, warn_of_left_out, warn_of_outdated_export};
use super::{Outcome, files, job_help};

/// Run a MapReduce job over files, topics or the keys of a key-value store
#[derive(Args, Debug)]
#[command(after_help = job_help::text())]
pub struct Run {
    /// Job to run; the built-in jobs are listed below
    job: String,
    /// Inputs: files, directories, glob patterns, kv://PREFIX for keys and values in a key-value store,
    /// synod://PATH for files in a cluster, topic://NAME, table://NAME, or s3://BUCKET/KEY for objects
    #[arg(required = true, value_name = "INPUT")]
    inputs: Vec<PathBuf>,
    /// Output directory, synod://PATH, kv://PREFIX or s3://BUCKET/KEY, which must not exist; or topic://NAME
    /// to append to
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
    /// Number of reduce tasks, and therefore of output part files
    #[arg(long, value_name = "R")]
    reduces: Option<u32>,
    /// Input size per map task, in MiB
    #[arg(long, value_name = "MIB")]
    split_mib: Option<u64>,
    /// Same as --memory, in MiB
    #[arg(long, value_name = "MIB", hide = true)]
    memory_mib: Option<u64>,
    /// Number of concurrent tasks; default: one per core
    #[arg(long, value_name = "N")]
    slots: Option<u32>,
    /// Maximum record size, in MiB
    #[arg(long, value_name = "MIB")]
    max_record_mib: Option<u64>,
    /// Skip up to this many records and groups that the job fails on; they are saved alongside the output
    #[arg(long, value_name = "N", default_value_t = 0)]
    skip_bad_records: u64,
    /// Set a job-specific option; can be repeated
    #[arg(long = "set", alias = "option", value_name = "KEY=VALUE", value_parser = key_value)]
    options: Vec<(String, String)>,
    /// Do not sync the output files to disk
    #[arg(long)]
    no_sync: bool,
    /// Empty _SUCCESS once the job has succeeded, for programs such as polars that read every file of a
    /// directory
    #[arg(long, conflicts_with = "background")]
    empty_success: bool,
    #[command(flatten)]
    flags: RunFlags,
    /// Print only errors
    #[arg(long, short)]
    quiet: bool,
    /// Print the result as JSON: the output manifest and the task report
    #[arg(long)]
    json: bool,
    /// Run on this cluster; all nodes must see the same files at the same paths
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,..")]
    endpoints: Vec<String>,
    /// Submit the job, print its ID and exit; use synod jobs wait to wait for it later
    #[arg(long, requires = "endpoints")]
    background: bool,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    access: AccessFlags,
}

impl Run {
    pub fn run(self) -> Outcome {
        let started = Instant::now();
        let mut spec = self.spec()?;
        self.store.fix_offsets(&mut spec, &self.cluster())?;
        let progress = Arc::new(Progress::new());
        if self.background {
            return self.submit_detached(&spec, &progress);
        }
        let mut id = None;
        let summary = if self.endpoints.is_empty() {
            let only_maps = self.flags.only_maps();
            let here =
                LocalContext { stores: self.store.stores(&self.access)?, only_maps, log: NoLog };
            run_locally(spec.clone(), here, &progress, self.view(RATE_WINDOW), OnInterrupt::Cancel)?
                .map_err(of_job)?
        } else {
            let cluster = self.cluster();
            let stores = local_stores_with(&cluster.endpoints, cluster.access.read()?);
            // Of several passes the last one's name is told.
            Jobs::built_in().run_passes_with(&spec, &progress, &stores, |pass| {
                let view = self.view(CLUSTER_RATE_WINDOW);
                let (pass, summary) = submit(pass, &cluster, &progress, view)?;
                id = Some(pass);
                Ok::<_, Failure>(summary)
            })?
        };
        if self.empty_success {
            self.empty_success_file()?;
        }
        warn_of_given_up(&summary.manifest);
        warn_of_outdated_export(&summary.manifest, &spec.inputs);
        if self.json || self.quiet {
            warn_of_left_out(&summary.manifest);
        }
        let (output, took) = (self.output.as_path(), started.elapsed());
        let done = Done {
            name: &self.job,
            id: id.as_ref(),
            inputs: &spec.inputs,
            output,
            took: Some(took),
            summary: &summary,
        };
        let mut out = BufWriter::new(std::io::stdout().lock());
        match () {
            () if self.json => done.print_json(&mut out)?,
            () if self.quiet => {}
            () => done.print(&mut out)?,
        }
        out.flush()?;
        Ok(())
    }

    /// Until the job has ended, a new coordinator needs the manifest in it.
    fn empty_success_file(&self) -> Outcome {
        let file = self.output.join(SUCCESS);
        let Some(path) = file.to_str().and_then(path_of_url) else {
            let emptied = File::options().write(true).truncate(true).open(&file);
            let failed =
                |error| Failure::Failed(format!("cannot empty {}: {error}", file.display()));
            return emptied.map(drop).map_err(failed);
        };
        let mut cluster = self.cluster();
        cluster.endpoints = self.store.endpoints(&cluster).to_vec();
        block_on(async { Ok(files::connect(&cluster).await?.put(path, "").await.map(drop)?) })
    }

    fn cluster(&self) -> Cluster {
        let access = self.access.clone();
        Cluster { endpoints: self.endpoints.clone(), timeout: NODE_TIMEOUT, access }
    }

    /// Leaves the job to the cluster.
    fn submit_detached(&self, spec: &JobSpec, progress: &Progress) -> Outcome {
        let spec = only_pass(spec, progress)?;
        let id = submit_detached(&spec, &self.cluster())?.map_err(failure)?;
        let words = match () {
            () if self.json => OutputStyle::Json,
            () if self.quiet => OutputStyle::Quiet,
            () => OutputStyle::Usual,
        };
        print_job_id(&id, words)
    }

    fn view(&self, window: Duration) -> View {
        if self.quiet { View::nothing() } else { View::new(window) }
    }

    fn spec(&self) -> Result<JobSpec, Failure> {
        let mut spec = JobSpec::new(&self.job, &self.inputs, &self.output);
        spec.reduces = self.reduces;
        spec.split_bytes = self.split_mib.map(mib).transpose()?;
        spec.max_record_bytes = self.max_record_mib.map(mib).transpose()?;
        if let Some(memory) = self.memory_mib {
            spec.memory_bytes = mib(memory)?;
        }
        spec.slots = self.slots;
        spec.skip_bad_records = self.skip_bad_records;
        spec.sync_output = !self.no_sync;
        spec.staging_folder.clone_from(&self.store.staging);
        self.flags.apply(&mut spec);
        for (key, value) in &self.options {
            if spec.options.insert(key.clone(), value.clone()).is_some() {
                return Err(Failure::WrongUse(format!("--set {key} is specified more than once")));
            }
        }
        let output = self.output.to_string_lossy();
        if self.empty_success && output.contains("://") && path_of_url(&output).is_none() {
            return Err(Failure::WrongUse("--empty-success needs a directory or synod://".into()));
        }
        spec.check()?;
        Ok(spec)
    }
}

/// Has the nodes of a cluster run the job.
pub fn submit(
    spec: &JobSpec,
    cluster: &Cluster,
    progress: &Progress,
    view: View,
) -> Result<(JobId, JobSummary), Failure> {
    on_cluster(cluster, progress, view, OnInterrupt::Cancel, async |kv| {
        let id = submit_job(kv, spec).await.map_err(failure)?;
        let result = follow_job(kv, id.clone(), progress).await;
        let summary = result.map_err(|error| failure_of(&id, error))?;
        Ok((id, summary))
    })?
}

/// The failure of a job.
pub fn of_job(error: JobError) -> Failure {
    match error {
        JobError::Cancelled => Failure::Code(INTERRUPTED),
        error => error.into(),
    }
}

/// The failure of a job on a cluster.
pub fn failure(error: SubmitError) -> Failure {
    match error {
        SubmitError::Job(error) => of_job(error),
        SubmitError::Cluster(error) => error.into(),
    }
}

/// The failure of a job that has a name: what the cluster keeps of it can be looked up.
pub fn failure_of(id: &JobId, error: SubmitError) -> Failure {
    match error {
        SubmitError::Job(JobError::OnCluster { message }) => {
            Failure::Failed(format!("{message} (job {id})"))
        }
        error => failure(error),
    }
}

fn mib(mib: u64) -> Result<u64, Failure> {
    let too_many = || Failure::WrongUse(format!("{mib} MiB is too large"));
    mib.checked_mul(1 << 20).ok_or_else(too_many)
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("invalid option `{text}`: expected KEY=VALUE")),
    }
}

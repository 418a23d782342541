//! `synod jobs list|show|wait|logs|cancel|retry`: what becomes of jobs on a cluster.

mod logs;
mod show;
mod wait;

use std::io::{self, BufWriter, Write};

use clap::{Args, Subcommand};
use serde_json::json;
use synod::client::{ClientError, Remote};
use synod::jobs::JobError;
use synod::jobs::cluster::status::JobRow;
use synod::jobs::cluster::{JobId, TaskId};
use synod::kv::KeyRange;
use synod::server::{Cancelling, SubmitError, cancel_job, read_jobs, retry_job};
use synod_jobs::cluster::View;
use synod_jobs::cluster::names::PREFIX;
use synod_worker::{TEAM_VARIABLE, read_jobs_within};

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{self, plain, print_json};
use super::{Outcome, parse};

/// List, inspect, cancel and retry the jobs of a cluster
#[derive(Args, Debug)]
#[command(
    name = "jobs",
    after_help = "Examples:
  synod jobs list
  synod jobs describe 01937a5c2e10-9be2f314
  synod jobs wait 01937a5c2e10-9be2f314
  synod jobs logs 01937a5c2e10-9be2f314 m12
  synod jobs cancel 01937a5c2e10-9be2f314

Every node also shows the jobs in a browser, at http://HOST:PORT/jobs on its client port."
)]
pub struct Jobs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the jobs, oldest first
    #[command(after_help = "Example:\n  synod jobs list --endpoints 127.0.0.1:2379")]
    List {
        #[command(flatten)]
        how: CommonFlags,
    },
    /// Show a job's tasks and running attempts, or its results
    #[command(after_help = "Example:\n  synod jobs describe 01937a5c2e10-9be2f314")]
    Describe {
        /// Job ID, as shown by `synod jobs list`
        id: JobId,
        #[command(flatten)]
        how: CommonFlags,
    },
    /// Wait for a job to finish and exit as synod run would; Ctrl-C stops waiting but does not cancel the job
    #[command(after_help = "Example:\n  synod jobs wait 01937a5c2e10-9be2f314")]
    Wait {
        /// Job ID, as shown by `synod jobs list`
        id: JobId,
        /// Print only errors
        #[arg(long, short)]
        quiet: bool,
        #[command(flatten)]
        how: CommonFlags,
    },
    /// Print the logs of a job's task attempts; the workers that ran them must be reachable
    #[command(after_help = "Examples:
  synod jobs logs 01937a5c2e10-9be2f314                    logs of all tasks
  synod jobs logs 01937a5c2e10-9be2f314 m12 --attempt 0    log of one attempt")]
    Logs {
        /// Job ID
        id: JobId,
        /// Show only this task: m12 is the map task for split 12, r0 the reduce task for partition 0
        #[arg(value_parser = parse::task_id)]
        task: Option<TaskId>,
        /// Show only this attempt of the task, numbered from 0
        #[arg(long, value_name = "N", requires = "task")]
        attempt: Option<u32>,
        #[command(flatten)]
        how: CommonFlags,
    },
    /// Cancel a job and remove its output
    #[command(after_help = "Example:\n  synod jobs cancel 01937a5c2e10-9be2f314")]
    Cancel {
        /// Job ID
        id: JobId,
        #[command(flatten)]
        how: CommonFlags,
    },
    /// Resubmit a failed or canceled job as a new job
    #[command(after_help = "Example:\n  synod jobs retry 01937a5c2e10-9be2f314")]
    Retry {
        /// Job ID
        id: JobId,
        #[command(flatten)]
        how: CommonFlags,
    },
}

/// Where to ask, and how to answer.
#[derive(Args, Debug)]
struct CommonFlags {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Jobs {
    pub fn run(self) -> Outcome {
        block_on(async move {
            let mut out = BufWriter::new(io::stdout().lock());
            match self.command {
                Command::List { how } => list(&mut out, &how.cluster.connect()?, how.json).await?,
                Command::Describe { id, how } => {
                    show::show(&mut out, &how.cluster.connect()?, &id, how.json).await?;
                }
                Command::Wait { id, quiet, how } => {
                    wait::wait(&mut out, &how.cluster.connect()?, &id, quiet, how.json).await?;
                }
                Command::Logs { id, task, attempt, how } => {
                    let wanted = logs::LogQuery { job: id, task, attempt };
                    logs::logs(&mut out, &how.cluster, &wanted, how.json).await?;
                }
                Command::Cancel { id, how } => {
                    cancel(&mut out, &how.cluster.connect()?, &id, how.json).await?;
                }
                Command::Retry { id, how } => {
                    let new = retry_job(&how.cluster.connect()?, &id).await.map_err(failure)?;
                    if how.json {
                        print_json(&mut out, &json!({ "id": new, "retry_of": id }))?;
                    } else {
                        writeln!(
                            out,
                            "job {new} submitted; check its status with synod jobs describe {new}"
                        )?;
                    }
                }
            }
            out.flush()?;
            Ok(())
        })
    }
}

async fn list(out: &mut impl Write, kv: &Remote, as_json: bool) -> Outcome {
    let view = readable_jobs(kv).await?;
    let rows = view.jobs.iter().filter_map(|(id, job)| JobRow::of(id, job, None));
    if as_json {
        for row in rows {
            print_json(out, &row)?;
        }
        return Ok(());
    }
    let now = synod_client::system_time_ms();
    let rows = rows.map(|row| table_row(&row, now));
    let table: Vec<Vec<String>> =
        std::iter::once(HEADING.map(str::to_owned).to_vec()).chain(rows).collect();
    Ok(output::print_table(out, &table)?)
}

/// All jobs, or those of the caller's team if it may not read the others.
async fn readable_jobs(kv: &Remote) -> Result<View, ClientError> {
    let team = std::env::var(TEAM_VARIABLE).ok().and_then(|team| JobId::team_prefix(&team).ok());
    match (read_jobs(kv).await, team) {
        (Err(ClientError::Status { code, .. }), Some(team)) if code == "PermissionDenied" => {
            read_jobs_within(kv, &[KeyRange::prefix(format!("{PREFIX}job/{team}"))]).await
        }
        (all, _) => all,
    }
}

const HEADING: [&str; 9] =
    ["ID", "NAME", "STATE", "PRIORITY", "MAPS", "REDUCES", "INPUT", "TIME", "SUBMITTED"];

/// Characters of a job's name in the list.
const NAME_CHARS: usize = 30;

fn table_row(row: &JobRow, now: u64) -> Vec<String> {
    let progress = &row.progress;
    let mut state = if row.cancelling { "cancelling" } else { row.state }.to_owned();
    let given_up = progress.maps_given_up + progress.reduces_given_up;
    if given_up > 0 {
        state += &format!(", {given_up} given up");
    }
    vec![
        row.id.to_string(),
        output::cut(&plain(&row.name), NAME_CHARS),
        state,
        row.priority.to_owned(),
        format!("{}/{}", progress.maps_done, progress.maps_total),
        format!("{}/{}", progress.reduces_done, progress.reduces_total),
        output::size(progress.bytes_total),
        row.millis(now).map_or_else(|| "-".to_owned(), millis),
        ago(row.submitted_ms, now),
    ]
}

async fn cancel(out: &mut impl Write, kv: &Remote, id: &JobId, as_json: bool) -> Outcome {
    match cancel_job(kv, id).await? {
        Cancelling::Asked if as_json => {
            Ok(print_json(out, &json!({ "id": id, "cancelling": true }))?)
        }
        Cancelling::Asked => {
            writeln!(
                out,
                "cancellation of job {id} requested; check its status with synod jobs describe {id}"
            )?;
            Ok(())
        }
        Cancelling::Ended => Err(Failure::Failed(format!("job {id} has already finished"))),
        Cancelling::Unknown => Err(unknown(id)),
    }
}

fn unknown(id: &JobId) -> Failure {
    Failure::Failed(format!("job {id} not found; see `synod jobs list`"))
}

fn failure(error: SubmitError) -> Failure {
    match error {
        // What cannot be tried again was named rightly.
        SubmitError::Job(JobError::BadSpec { what }) => Failure::Failed(what),
        SubmitError::Job(error) => error.into(),
        SubmitError::Cluster(error) => error.into(),
    }
}

fn millis(millis: u64) -> String {
    output::duration(std::time::Duration::from_millis(millis))
}

/// How long ago a moment was; clocks of several machines are compared, so it is not exact.
fn ago(moment_ms: u64, now: u64) -> String {
    match moment_ms {
        0 => "-".to_owned(),
        moment => format!(
            "{} ago",
            output::about(std::time::Duration::from_millis(now.saturating_sub(moment)))
        ),
    }
}

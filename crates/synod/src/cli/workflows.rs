//! `synod workflows start|list|describe|wait|signal|cancel|retry`.

use std::io::Write;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use synod::client::Remote;
use synod::workflows::{RunDetails, RunInfo, RunState, Step, WorkflowError, Workflows};
use synod_base::readable::duration;
use synod_client::ids::Uuids;
use synod_tasks::workflows::{Call, Reply};

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{confirm, cut, plain, print_objects, print_table};
use super::task_output::date;

/// Start, inspect and repair the runs of workflows
#[derive(Args, Debug)]
#[command(mut_args = |flag| flag.global(true), subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  synod workflows list accounts --state failed
  synod workflows describe accounts ann
  synod workflows retry accounts ann")]
pub struct WorkflowsCommand {
    #[command(subcommand)]
    command: Action,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Start a run, unless one with this ID exists
    #[command(
        after_help = "Example:\n  synod workflows start accounts ann sign-up '{\"plan\": \"free\"}'"
    )]
    Start {
        #[command(flatten)]
        run: RunName,
        /// Name of the workflow
        workflow: String,
        /// Input of its function, as JSON
        #[arg(default_value = "null", value_parser = json_text)]
        payload: String,
    },
    /// List runs by state, the most recently changed first
    #[command(after_help = "Example:\n  synod workflows list accounts --state failed")]
    List {
        /// Queue name
        queue: String,
        /// List only the runs in this state
        #[arg(long, value_parser = PossibleValuesParser::new(RunState::ALL.map(RunState::name)))]
        state: Option<String>,
        /// Maximum number of runs to list
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Show a run and the timeline of its steps
    #[command(after_help = "Example:\n  synod workflows describe accounts ann")]
    Describe {
        #[command(flatten)]
        run: RunName,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Wait until a run has ended, and print its result; fail unless it has succeeded
    #[command(after_help = "Example:\n  synod workflows wait accounts ann")]
    Wait {
        #[command(flatten)]
        run: RunName,
    },
    /// Send a signal to a run
    #[command(after_help = "Example:\n  synod workflows signal accounts ann confirmed true")]
    Signal {
        #[command(flatten)]
        run: RunName,
        /// Name of the signal
        name: String,
        /// Its payload, as JSON
        #[arg(default_value = "null", value_parser = json_text)]
        payload: String,
        /// Makes the command safe to repeat: a run gets one signal with this ID
        #[arg(long, value_name = "ID")]
        signal_id: Option<String>,
    },
    /// Cancel a run at its current or next wait, so that it can compensate
    #[command(after_help = "Example:\n  synod workflows cancel accounts ann")]
    Cancel {
        #[command(flatten)]
        run: RunName,
        /// End the run at once, without compensation; this also dismisses a failed run
        #[arg(long)]
        force: bool,
    },
    /// Continue a failed run after its stored steps
    #[command(after_help = "Example:\n  synod workflows retry accounts ann")]
    Retry {
        #[command(flatten)]
        run: RunName,
        /// Go on even if the function now skips finished steps, such as a compensation
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args, Debug)]
struct RunName {
    /// Queue name
    queue: String,
    /// Run ID
    id: String,
}

impl WorkflowsCommand {
    pub fn run(self) -> Outcome {
        block_on(async move { Box::pin(self.command.run(&self.cluster.connect()?)).await })
    }
}

impl Action {
    async fn run(self, kv: &Remote) -> Outcome {
        match self {
            Action::Start { run: RunName { queue, id }, workflow, payload } => {
                let call = Call::Start { id: id.clone(), workflow, payload };
                match Workflows::new(kv, &queue)?.call(call).await? {
                    Reply::Duplicate => {
                        eprintln!("synod: duplicate ID; the earlier run was left unchanged")
                    }
                    _ => confirm(&format!("run {id} started")),
                }
            }
            Action::List { queue, state, limit, json } => {
                let state = state.as_deref().and_then(RunState::named);
                list(&Workflows::new(kv, &queue)?, state, limit, json).await?;
            }
            Action::Describe { run: RunName { queue, id }, json } => {
                let run = Workflows::new(kv, &queue)?.describe(&id).await?;
                return if json { print_objects([json!(run)]) } else { describe(&run) };
            }
            Action::Wait { run: RunName { queue, id } } => {
                let workflows = Workflows::new(kv, &queue)?;
                workflows.result::<IgnoredAny>(&id).await?;
                // Decoding it would reorder its fields.
                let result = workflows.describe(&id).await?.result.unwrap_or_default();
                writeln!(std::io::stdout(), "{result}")?;
            }
            Action::Signal { run: RunName { queue, id }, name, payload, signal_id } => {
                let no_id = || Failure::Failed("cannot generate an ID; give --signal-id".into());
                let signal_id = signal_id.or_else(|| Uuids::default().next()).ok_or_else(no_id)?;
                let sent = format!("signal {name} sent to run {id}");
                let call = Call::Signal { id, name, signal_id, payload };
                match Workflows::new(kv, &queue)?.call(call).await? {
                    Reply::Duplicate => {
                        eprintln!("synod: duplicate ID; the run has already got this signal")
                    }
                    _ => confirm(&sent),
                }
            }
            Action::Cancel { run: RunName { queue, id }, force: true } => {
                if !Workflows::new(kv, &queue)?.force_cancel(&id).await? {
                    return Err(Failure::Failed(format!("run {id} has already succeeded")));
                }
                confirm(&format!("run {id} canceled"));
            }
            Action::Cancel { run: RunName { queue, id }, force: false } => {
                if !Workflows::new(kv, &queue)?.cancel(&id).await? {
                    let why =
                        "has already ended; if it has failed, retry it, or cancel it by force";
                    return Err(Failure::Failed(format!("run {id} {why}")));
                }
                confirm(&format!("cancellation of run {id} requested"));
            }
            Action::Retry { run: RunName { queue, id }, force } => {
                Workflows::new(kv, &queue)?.call(Call::Retry { id: id.clone(), force }).await?;
                confirm(&format!("run {id} will continue"));
            }
        }
        Ok(())
    }
}

async fn list(
    workflows: &Workflows<Remote>,
    state: Option<RunState>,
    limit: usize,
    json: bool,
) -> Outcome {
    let (mut runs, mut cursor) = (Vec::new(), None::<String>);
    loop {
        let page = workflows.list(state, cursor.as_deref()).await?;
        runs.extend(page.runs);
        cursor = page.next;
        if cursor.is_none() || runs.len() >= limit {
            break;
        }
    }
    runs.truncate(limit);
    if json {
        return print_objects(runs.iter().map(|run| json!(run)));
    }
    let row = |run: &RunInfo| {
        let detail = run.step.as_ref().or(run.error.as_ref()).map(|text| short(text));
        let (id, workflow, state) = (run.id.clone(), run.workflow.clone(), run.state.name().into());
        vec![id, workflow, state, date(run.since_ms), detail.unwrap_or_default()]
    };
    print_rows(&["RUN", "WORKFLOW", "STATE", "SINCE", "STEP OR ERROR"], runs.iter().map(row))
}

fn describe(RunDetails { info, payload, result, steps, .. }: &RunDetails) -> Outcome {
    let state = format!("{}{}", info.state.name(), if info.canceling { ", canceling" } else { "" });
    for (mut label, text) in [
        ("id", Some(&info.id)),
        ("workflow", Some(&info.workflow)),
        ("state", Some(&state)),
        ("started", Some(&date(info.started_ms))),
        ("parent", info.parent.as_ref()),
        ("payload", Some(payload)),
        ("result", result.as_ref()),
        ("error", info.error.as_ref()),
    ] {
        for line in text.into_iter().flat_map(|text| text.lines()) {
            writeln!(std::io::stdout(), "{:<11}{}", std::mem::take(&mut label), plain(line))?;
        }
    }
    if steps.is_empty() {
        return Ok(());
    }
    let between = |from: u64, to: u64| duration(Duration::from_millis(to.saturating_sub(from)));
    let row = |step: &Step| {
        let [kind, state, text] = step.summary();
        let took = step.ended_ms.map_or("-".into(), |ended_ms| between(step.started_ms, ended_ms));
        let text = match step.until_ms.filter(|_| step.ended_ms.is_none()) {
            Some(until_ms) => format!("until {} {}", date(until_ms), short(text)).trim_end().into(),
            None => short(text),
        };
        let after = between(info.started_ms, step.started_ms);
        vec![plain(&step.name), kind.into(), state.into(), after, took, text]
    };
    writeln!(std::io::stdout())?;
    print_rows(&["STEP", "KIND", "STATE", "AFTER", "TOOK", "RESULT"], steps.iter().map(row))
}

fn print_rows(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Outcome {
    let head = Vec::from_iter(headings.iter().map(|&heading| heading.to_owned()));
    Ok(print_table(&mut std::io::stdout(), &Vec::from_iter([head].into_iter().chain(rows)))?)
}

fn short(text: &str) -> String {
    cut(&plain(text.lines().next().unwrap_or_default()), 60)
}

fn json_text(text: &str) -> Result<String, String> {
    match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => Ok(text.into()),
        Err(_) => Err(format!("it is not JSON; for a string, write '{}'", Value::from(text))),
    }
}

impl From<WorkflowError> for Failure {
    fn from(error: WorkflowError) -> Self {
        match error {
            WorkflowError::Request(error) => error.into(),
            error => Failure::Failed(error.to_string()),
        }
    }
}

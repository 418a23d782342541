//! The command of one attempt: its folder, its environment and the interpretation of its exit.

use super::child::folder::{AttemptFolder, resolve};
use super::child::launch::Launch;
use super::child::sandbox::Grant;
use super::child::short_path::ShortPath;
use super::child::{Command, Outcome, Timeouts};
use super::environment::{self, CommandContext};
use super::job::{Streaming, attempt_name};
use super::report::Reports;
use super::settings::Pipes;
use super::wire::reader::PairReader;
use crate::error::JobError;
use crate::map_input::InputRange;
use crate::task::{TaskContext, TaskKind};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Input that Hadoop has in a buffer on its own side. A command that ends without having read it is
/// not noticed there, whatever it was given before: `head -1` fails on a large input only.
pub const HADOOP_BUFFER_BYTES: u64 = 128 << 10;

/// How long the children of a failed command may keep writing.
const FAILURE_GRACE: Duration = Duration::from_millis(250);

/// A command of an attempt that may be started, once or, to find bad records, many times.
pub struct Stage<'a> {
    job: &'a Streaming,
    task: &'a TaskContext<'a>,
    launch: Launch,
    own_paths: Vec<(PathBuf, Grant)>,
    /// Keeps `TMPDIR` valid.
    _temporary: ShortPath,
    pipes: &'a Pipes,
    /// Command, input and attempt, for errors.
    label: String,
    /// The parser of its stderr.
    pub reports: Reports,
}

impl<'a> Stage<'a> {
    /// Lays out the folder and the environment of an attempt.
    pub fn new(
        job: &'a Streaming,
        task: &'a TaskContext<'a>,
        (what, arguments, pipes): (&'static str, &[String], &'a Pipes),
        range: Option<InputRange<'_>>,
    ) -> Result<Stage<'a>, JobError> {
        let files = job.folder(task)?;
        let scratch = task.scratch()?;
        let AttemptFolder { work, temporary } = files.lay_out(scratch)?;
        let short_path = ShortPath::to(temporary, task.log);
        let temporary = short_path.path();
        let output = resolve(task.side_folder()?)?;
        let home = task.sandbox.map_or(Ok(None), |sandbox| sandbox.private_home(scratch));
        let home = home.map_err(|error| JobError::io("create a home in", scratch, error))?;
        let place = match &range {
            Some(range) => {
                format!("{} from offset {}", range.file.display(), range.start)
            }
            None => format!("partition {}", task.number),
        };
        let context = CommandContext { task, range, folder: &work, output: &output, temporary };
        let (settings, properties) = (&job.settings, &job.properties);
        let outer = std::env::vars_os()
            .filter(|(name, _)| task.sandbox.is_none_or(|sandbox| !sandbox.hides(name)))
            .chain(home.iter().map(|home| ("HOME".into(), home.into())));
        let (environment, truncated) = environment::build(properties, settings, &context, outer);
        for name in truncated {
            task.log.line(format!("[environment variable {name} was truncated]").as_bytes());
        }
        let mut own_paths = vec![
            (work.clone(), Grant::All),
            (temporary.into(), Grant::All),
            (output, Grant::Write),
        ];
        own_paths.extend(home.map(|home| (home, Grant::All)));
        own_paths.extend(files.targets().map(|path| (path.clone(), Grant::Read)));
        let launch = Launch { arguments: arguments.to_vec(), folder: work, environment };
        let reports = Reports::new(&settings.reporter_prefix, settings.compatible, Instant::now());
        let label = format!(
            "{what} `{}` on {place} ({})",
            launch.arguments.first().map_or("", String::as_str),
            attempt_name(properties, task)
        );
        Ok(Stage { job, task, launch, own_paths, _temporary: short_path, pipes, label, reports })
    }

    /// Starts the command.
    pub fn start(&mut self) -> Result<Command<'_>, JobError> {
        let settings = &self.job.settings;
        let reader = PairReader::new(
            self.pipes.output,
            &self.pipes.output_separator,
            self.pipes.key_fields,
            settings.compatible,
            self.job.max_record_bytes,
        );
        let fails = settings.exit_is_failure;
        let timeouts = Timeouts {
            timeout: settings.timeout,
            for_children: settings.join_delay,
            // The output of a failed command is discarded anyway.
            after_failure: if fails { Some(FAILURE_GRACE) } else { settings.join_delay },
        };
        let (launch, paths) = (&self.launch, &self.own_paths);
        Command::start_with_paths(launch, paths, reader, &mut self.reports, self.task, timeouts)
            .map_err(|error| located(&self.label, error))
    }

    /// Whether the attempt has failed: by the command's code, or because it did not read `offered`
    /// bytes of input.
    pub fn check_outcome(
        &self,
        outcome: Outcome,
        closed: bool,
        offered: u64,
    ) -> Result<(), JobError> {
        let settings = &self.job.settings;
        if outcome.code != 0 {
            let words = self.reports.stderr_tail();
            let detail = if words.is_empty() { String::new() } else { format!(": {words}") };
            let message = format!("it failed with exit code {}{detail}", outcome.code);
            if settings.exit_is_failure {
                return Err(self.failed(&message));
            }
            self.task.log.line(format!("[{message}]").as_bytes());
        }
        let enough = self.task.kind == TaskKind::Map
            && settings.enough_output.is_some_and(|enough| outcome.pairs >= enough);
        let closed = closed || outcome.left_input;
        if closed && offered > HADOOP_BUFFER_BYTES && settings.unread_is_failure && !enough {
            return Err(self.failed(&format!(
                "it exited with code {} before reading all its input, which is treated as a broken \
                 pipe; make it read all input, or set {}=false",
                outcome.code,
                super::settings::UNREAD_INPUT_IS_FAILURE
            )));
        }
        Ok(())
    }

    /// The error for a failed command.
    pub fn failed(&self, message: &str) -> JobError {
        let error =
            JobError::Task { message: message.to_owned(), permanent: false, bad_record: None };
        self.located(error)
    }

    /// The error with the names of command, attempt and input.
    pub fn located(&self, error: JobError) -> JobError {
        located(&self.label, error)
    }

    /// Reports counters as `group,name`, and negative amounts separately as `group,name,-`.
    pub fn count(&mut self, count: &mut dyn FnMut(&str, u64)) {
        for ((group, name), amount) in self.reports.take_counters() {
            let sign = if amount < 0 { ",-" } else { "" };
            count(&format!("{group},{name}{sign}"), amount.unsigned_abs());
        }
    }
}

fn located(label: &str, error: JobError) -> JobError {
    match error {
        JobError::Task { message, permanent, bad_record } => {
            JobError::Task { message: format!("{label}: {message}"), permanent, bad_record }
        }
        JobError::NotStarted { message, permanent } => {
            JobError::NotStarted { message: format!("{label}: {message}"), permanent }
        }
        other => other,
    }
}

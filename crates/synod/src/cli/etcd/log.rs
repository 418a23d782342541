//! The node's log as etcd writes it: a line of JSON for each event, with the same names for level, time,
//! place and text, so that what reads an etcd's log reads this one.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::sync::Arc;

use clap::ValueEnum;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::registry::LookupSpan;

use crate::cli::server::log_filter;

/// What is logged: this and worse.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Level {
    /// All messages
    Debug,
    /// Normal operational events
    Info,
    /// Conditions that may need attention
    Warn,
    /// Errors only
    #[value(aliases = ["dpanic", "panic", "fatal"])]
    Error,
}

/// How a line looks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Format {
    /// JSON lines in etcd's format
    Json,
    /// Human-readable text
    Console,
}

/// Where the lines go: to each of these.
#[derive(Clone, Debug)]
pub struct Outputs(Arc<[Output]>);

#[derive(Debug)]
enum Output {
    Stderr,
    Stdout,
    File(File),
}

impl Outputs {
    /// Opens the files; the error names the one that does not open.
    pub fn open(names: &[String]) -> Result<Self, String> {
        let open = |name: &String| match name.as_str() {
            // The service manager reads it there.
            "default" | "stderr" | "systemd/journal" => Ok(Output::Stderr),
            "stdout" => Ok(Output::Stdout),
            path => OpenOptions::new()
                .create(true)
                .append(true)
                .open(path)
                .map(Output::File)
                .map_err(|error| format!("cannot open log file {path}: {error}")),
        };
        names.iter().map(open).collect::<Result<_, _>>().map(Outputs)
    }
}

impl Write for &Outputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        for output in &*self.0 {
            match output {
                Output::Stderr => io::stderr().write_all(line)?,
                Output::Stdout => io::stdout().write_all(line)?,
                Output::File(file) => (&*file).write_all(line)?,
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

impl<'a> MakeWriter<'a> for Outputs {
    type Writer = &'a Outputs;

    fn make_writer(&'a self) -> Self::Writer {
        self
    }
}

/// Begins to log. SYNOD_LOG, if it is set, says which events.
pub fn start(outputs: &Outputs, level: Level, format: Format) {
    let events = match level {
        // What the libraries below tell of each frame is for their authors.
        Level::Debug => "debug,h2=info,hyper=info,hyper_util=info,tower=info",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
    };
    let filter = log_filter(events);
    let log = tracing_subscriber::fmt()
        // Reporting a failed write would panic, because it goes to the same full disk.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(outputs.clone());
    // Either fails if there is a log already, and then there is one.
    drop(match format {
        Format::Json => log.event_format(Lines).try_init(),
        Format::Console => log.with_ansi(false).try_init(),
    });
}

/// A line that does not depend on the level: others wait for it.
pub fn write_message(mut outputs: &Outputs, text: &str) {
    let mut time = String::new();
    // A string takes everything.
    let _written: fmt::Result = SystemTime.format_time(&mut Writer::new(&mut time));
    let line = line("info", &time, concat!(file!(), ":", line!()), text, Map::new());
    // Whoever does not read it is served all the same.
    drop(outputs.write(line.as_bytes()));
}

fn line(level: &str, time: &str, caller: &str, text: &str, fields: Map<String, Value>) -> String {
    let head = [("level", level), ("ts", time), ("caller", caller), ("msg", text)];
    let head = head.map(|(name, value)| format!("\"{name}\":{}", Value::from(value)));
    let fields =
        fields.iter().map(|(name, value)| format!("{}:{value}", Value::from(name.as_str())));
    let all: Vec<String> = head.into_iter().chain(fields).collect();
    format!("{{{}}}\n", all.join(","))
}

/// Events as etcd's lines.
struct Lines;

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields(Map::new());
        event.record(&mut fields);
        let text = fields.0.remove("message");
        let metadata = event.metadata();
        let level = metadata.level().as_str().to_ascii_lowercase();
        let caller = metadata.file().zip(metadata.line());
        let caller = caller.map_or_else(
            || metadata.target().to_owned(),
            |(file, line)| format!("{}:{line}", file.trim_start_matches("crates/")),
        );
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let text = text.as_ref().and_then(Value::as_str).unwrap_or_default();
        writer.write_str(&line(&level, &time, &caller, text, fields.0))
    }
}

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_a_line_of_json_with_etcds_names() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("etcd.log");
        let outputs = Outputs::open(&[path.to_str().unwrap().to_owned()]).unwrap();
        let log = tracing_subscriber::fmt().with_writer(outputs.clone()).event_format(Lines);
        tracing::subscriber::with_default(log.finish(), || {
            tracing::warn!(suppressed = 3, peer = "n2", "no \"connection\"");
        });
        write_message(&outputs, "ready");
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let shown = |line: &Value, name: &str| line[name].as_str().unwrap().to_owned();
        assert_eq!(
            [shown(&lines[0], "level"), shown(&lines[0], "msg")],
            ["warn", "no \"connection\""]
        );
        assert_eq!((&lines[0]["suppressed"], &lines[0]["peer"]), (&3.into(), &"n2".into()));
        assert!(
            shown(&lines[0], "ts").ends_with('Z') && shown(&lines[0], "caller").contains("log.rs:")
        );
        assert!(text.lines().all(|line| line.starts_with("{\"level\":\"")), "{text}");
        assert_eq!([shown(&lines[1], "level"), shown(&lines[1], "msg")], ["info", "ready"]);
    }

    #[test]
    fn a_file_that_does_not_open_is_named() {
        assert!(Outputs::open(&["/no/such/folder/log".into()]).unwrap_err().contains("/no/such"));
    }
}

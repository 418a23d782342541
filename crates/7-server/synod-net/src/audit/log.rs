//! Formats audit events, and writes them on a thread of their own, so that no request waits for a disk.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use chrono::DateTime;
use serde_json::{Value, json};
use synod_base::lock;
use synod_base::readable::cut;
use synod_client::audit::{Event, Kind, Sink};

use super::file;
use super::limits::{Limits, Source};
use crate::log_limit::LogLimit;

/// A node's audit log. Its thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct AuditLog {
    shared: Arc<Shared>,
    queue: SyncSender<Line>,
}

#[derive(Debug)]
struct Shared {
    node: String,
    limits: Mutex<Limits>,
}

type Line = (Kind, String);

impl AuditLog {
    /// Writes to the file. Without one, or while it cannot be written, lines go to the node's log.
    pub fn start(node: &str, path: Option<PathBuf>) -> Self {
        let shared = Arc::new(Shared { node: node.into(), limits: Mutex::default() });
        let ((queue, lines), writer) = (sync_channel(MAX_QUEUED_LINES), shared.clone());
        let thread = std::thread::Builder::new().name("synod-audit".into());
        if let Err(error) = thread.spawn(move || writer.write_lines(&lines, path.as_deref())) {
            tracing::error!("there is no audit log, because its thread cannot start: {error}");
        }
        AuditLog { shared, queue }
    }

    /// For one connection. `address` is `None` if the client has already left.
    pub fn sink(&self, port: &'static str, address: Option<IpAddr>) -> Arc<dyn Sink> {
        let address = address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()).to_canonical();
        Arc::new(Connection { log: self.clone(), port, address })
    }
}

struct Connection {
    log: AuditLog,
    port: &'static str,
    address: IpAddr,
}

impl Sink for Connection {
    fn record(&self, user: Option<&str>, event: Event<'_>) {
        let Event { kind, action, object, outcome, reason } = event;
        let AuditLog { shared, queue } = &self.log;
        let user = user.map(|user| match user.split_once(':') {
            // A client that is given NAME:PASSWORD and a second password sends the former as the name.
            Some((name, _)) if kind == Kind::Login => format!("{}:...", cut(name, MAX_USER_CHARS)),
            _ => cut(user, MAX_USER_CHARS),
        });
        if !lock(&shared.limits).pass(kind, outcome, self.address, user.as_deref().unwrap_or("")) {
            return;
        }
        // A character has at most four bytes.
        let object = String::from_utf8_lossy(&object[..object.len().min(4 * MAX_TEXT_CHARS + 1)]);
        let details = [
            ("port", json!(self.port.trim_end_matches(" port").to_lowercase())),
            ("action", json!(cut(action, MAX_TEXT_CHARS))),
            ("object", json!(cut(&object, MAX_TEXT_CHARS))),
            ("reason", json!(cut(reason, MAX_TEXT_CHARS))),
        ];
        let source = Source { kind, outcome, address: Some(self.address), user };
        if queue.try_send(shared.line(&source, &details)).is_err() {
            lock(&shared.limits).on_dropped(kind, outcome);
        }
    }
}

impl Shared {
    fn line(&self, source: &Source, details: &[(&'static str, Value)]) -> Line {
        let now = (DateTime::UNIX_EPOCH + UNIX_EPOCH.elapsed().unwrap_or_default()).naive_utc();
        let common = [
            ("node", json!(self.node)),
            ("event", json!(format!("{:?}", source.kind).to_lowercase())),
            ("result", json!(format!("{:?}", source.outcome).to_lowercase())),
            ("user", json!(source.user)),
            ("address", json!(source.address.map(|address| address.to_string()))),
        ];
        let mut text = format!("{{\"time\":\"{}T{}Z\"", now.date(), now.time());
        for (name, value) in common.iter().chain(details) {
            // Only printable ASCII: some readers end a line at U+2028, and terminals obey control characters.
            for unit in format!(",\"{name}\":{value}").encode_utf16() {
                match unit {
                    0x20..0x7f => text.push(char::from(unit as u8)),
                    _ => text.push_str(&format!("\\u{unit:04x}")),
                }
            }
        }
        text.push('}');
        (source.kind, text)
    }

    fn write_lines(&self, lines: &Receiver<Line>, path: Option<&Path>) {
        let (mut started_at, mut warnings) = (Instant::now(), LogLimit::new());
        // A wrong path is reported at the start.
        write_to_file(path, "", &mut warnings);
        let mut is_open = true;
        while is_open {
            let next = lines.recv_timeout(INTERVAL.saturating_sub(started_at.elapsed()));
            is_open = next != Err(RecvTimeoutError::Disconnected);
            let mut batch = Vec::from_iter(next);
            if !is_open || started_at.elapsed() >= INTERVAL {
                started_at = Instant::now();
                let ended = std::mem::take(&mut *lock(&self.limits));
                for (source, count) in ended.suppressed {
                    batch.push(self.line(&source, &[("suppressed", json!(count))]));
                }
            }
            for (kind, text) in batch {
                let is_written = write_to_file(path, &format!("{text}\n"), &mut warnings);
                match kind {
                    _ if is_written => {}
                    Kind::Change => tracing::info!(target: "audit", "{text}"),
                    Kind::Login | Kind::Denial => tracing::warn!(target: "audit", "{text}"),
                }
            }
        }
    }
}

fn write_to_file(path: Option<&Path>, text: &str, warnings: &mut LogLimit) -> bool {
    let Some(path) = path else { return false };
    let Err(error) = file::append(path, text) else { return true };
    if warnings.pass().is_some() {
        tracing::warn!("audit events go to this log: cannot write {}: {error}", path.display());
    }
    false
}

const INTERVAL: Duration = Duration::from_secs(10);
const MAX_QUEUED_LINES: usize = 4096;
const MAX_USER_CHARS: usize = 128;
const MAX_TEXT_CHARS: usize = 400;

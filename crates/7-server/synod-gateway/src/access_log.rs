//! The access log: one JSON object per line, written by a thread of its own. A slow disk loses lines, which
//! are counted, and never delays a request.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use chrono::DateTime;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use synod_base::lock;
use synod_client::background::{LoopStatus, essential_thread};

pub(crate) struct AccessLog(Arc<Writer>);

struct Writer {
    path: PathBuf,
    /// `None` for standard output.
    file: Mutex<Option<File>>,
    pending: Mutex<Vec<u8>>,
    dropped: Counter,
    status: LoopStatus,
}

/// One request or TCP connection. It has no query string, which often contains secrets.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Entry {
    pub time: String,
    pub client: String,
    /// The calling service, on the inbound port of a mesh proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    pub protocol: String,
    pub method: Option<String>,
    pub host: Option<String>,
    pub path: Option<String>,
    pub route: Option<String>,
    pub instance: Option<String>,
    pub attempts: u32,
    pub status: u16,
    pub grpc_status: Option<u8>,
    pub error: Option<&'static str>,
    pub response_bytes: u64,
    pub duration_ms: f64,
    pub user_agent: Option<String>,
    pub request_id: Option<String>,
    pub traceparent: Option<String>,
}

impl AccessLog {
    pub fn open(path: PathBuf, dropped: Counter) -> io::Result<AccessLog> {
        let file = Mutex::new((path != Path::new("-")).then(|| append_to(&path)).transpose()?);
        let status = LoopStatus::new("access-log");
        let writer = Arc::new(Writer { path, file, pending: Mutex::default(), dropped, status });
        let weak = Arc::downgrade(&writer);
        let flush = essential_thread("access-log", move || {
            while let Some(writer) = weak.upgrade() {
                std::thread::park_timeout(FLUSH_INTERVAL);
                writer.flush();
            }
        });
        std::thread::Builder::new().name("access-log".into()).spawn(flush)?;
        Ok(AccessLog(writer))
    }

    pub fn append(&self, entry: &mut Entry) {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        entry.time =
            format!("{:?}", DateTime::from_timestamp_millis(now_ms as i64).unwrap_or_default());
        let mut line = serde_json::to_vec(entry).expect("an entry has only strings and numbers");
        line.push(b'\n');
        let mut pending = lock(&self.0.pending);
        if pending.len() < MAX_PENDING_BYTES {
            pending.extend(line);
        } else {
            self.0.dropped.inc();
        }
    }

    /// Blocks until the appended lines are written.
    pub fn flush(&self) {
        self.0.flush();
    }
}

impl Writer {
    fn flush(&self) {
        let _attempt = self.status.attempt();
        let mut file = lock(&self.file);
        let lines = std::mem::take(&mut *lock(&self.pending));
        let written = match &mut *file {
            _ if lines.is_empty() => return,
            Some(file) => self.reopen_if_rotated(file).and_then(|()| file.write_all(&lines)),
            None => io::stdout().write_all(&lines),
        };
        let Err(error) = written else { return self.status.succeed() };
        let count = lines.iter().filter(|byte| **byte == b'\n').count();
        self.dropped.inc_by(count as u64);
        self.status.fail_now(format!("cannot write to {}: {error}", self.path.display()));
    }

    fn reopen_if_rotated(&self, file: &mut File) -> io::Result<()> {
        if self.path.metadata().ok().map(|named| named.ino()) != Some(file.metadata()?.ino()) {
            *file = append_to(&self.path)?;
        }
        Ok(())
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

const FLUSH_INTERVAL: Duration = Duration::from_millis(50);
const MAX_PENDING_BYTES: usize = 16 * 1024 * 1024;

//! Where a task stands:
//!
//! | key below `synod/tasks/QUEUE/` | what |
//! |---|---|
//! | `ready/PRIORITY/TIME/ID` | due; the first is done next |
//! | `later/TIME/ID` | not due yet |
//! | `wait/ID` | waits for others |
//! | `run/ID@TIME` | somebody does it; the record says who |
//! | `dead/ID` | it has failed for good, or is an invalid record (`damaged.rs`) |
//! | `name/ID` | a name that somebody has chosen is taken; whether the task has succeeded. Goes by itself |
//! | `worker/LEASE` | a worker that lives |
//! | `cron/NAME`, `limits`, `gate` | see `cron.rs`, `limits.rs` |
//!
//! `+N` behind a key of `ready` or `later` says that N tasks share it (`bundle.rs`).

use bytes::Bytes;
use synod_base::LeaseId;
use synod_request::kv::KeyRange;

use crate::task::Task;

/// The keys of one queue.
#[derive(Clone, Debug)]
pub(crate) struct Keys(String);

/// A kind of place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    Ready,
    Later,
    Wait,
    Run,
    Dead,
    Name,
    Worker,
    Cron,
}

impl Place {
    fn word(self) -> &'static str {
        match self {
            Place::Ready => "ready",
            Place::Later => "later",
            Place::Wait => "wait",
            Place::Run => "run",
            Place::Dead => "dead",
            Place::Name => "name",
            Place::Worker => "worker",
            Place::Cron => "cron",
        }
    }
}

impl Keys {
    pub(crate) fn of(queue: &str) -> Self {
        Keys(format!("synod/tasks/{queue}/"))
    }

    /// All places of a kind.
    pub(crate) fn range(&self, place: Place) -> KeyRange {
        KeyRange::prefix(format!("{}{}/", self.0, place.word()))
    }

    /// One by its name.
    pub(crate) fn one(&self, place: Place, name: &str) -> Bytes {
        format!("{}{}/{name}", self.0, place.word()).into()
    }

    /// Where a task stands while it is done. Its name may be another one's, too, a day later.
    pub(crate) fn running(&self, task: &Task) -> Bytes {
        self.one(Place::Run, &format!("{}@{}", task.id, task.due_ms))
    }

    pub(crate) fn worker(&self, lease: LeaseId) -> Bytes {
        self.one(Place::Worker, &lease.to_string())
    }

    /// The part of a key that follows the queue's prefix.
    pub(crate) fn relative<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        key.strip_prefix(self.0.as_bytes()).unwrap_or(key)
    }

    /// A key that there is once.
    pub(crate) fn single(&self, word: &str) -> Bytes {
        format!("{}{word}", self.0).into()
    }

    /// Where a task waits that is not running, at this time.
    pub(crate) fn waiting(&self, task: &Task, now: u64) -> Bytes {
        let Task { id, priority, due_ms, .. } = task;
        match *due_ms <= now {
            true => self.one(Place::Ready, &format!("{priority}/{due_ms:015}/{id}")),
            false => self.one(Place::Later, &format!("{due_ms:015}/{id}")),
        }
    }

    /// What was due by this time, and still stands among what is not.
    pub(crate) fn overdue(&self, now: u64) -> KeyRange {
        let end = self.one(Place::Later, &format!("{:015}/", now + 1));
        KeyRange { range_end: end, ..self.range(Place::Later) }
    }
}

/// How many tasks share this key.
pub(crate) fn share_of(key: &[u8]) -> u64 {
    let text = std::str::from_utf8(key).unwrap_or_default();
    let count = text.rsplit_once('+').and_then(|(_, count)| count.parse().ok());
    count.unwrap_or(1)
}

/// Whether it can stand in a key.
pub(crate) fn is_name(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:@".contains(&byte);
    (1..=200).contains(&name.len()) && name.bytes().all(fits)
}

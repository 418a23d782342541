//! [`QueueNames`]: finds the task queues of a cluster.

use synod_client::{ClientError, Consistency, Kv};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_tables::TASKS_PREFIX;

/// Reads one key per queue, by going from the first key of one to that of the next.
pub struct QueueNames {
    rest: KeyRange,
    consistency: Consistency,
}

impl QueueNames {
    /// Starts before the first queue.
    #[must_use]
    pub fn new(consistency: Consistency) -> QueueNames {
        QueueNames { rest: KeyRange::prefix(TASKS_PREFIX), consistency }
    }

    /// Only the queues whose names start with `prefix`.
    #[must_use]
    pub fn with_prefix(consistency: Consistency, prefix: &str) -> QueueNames {
        QueueNames { rest: KeyRange::prefix(format!("{TASKS_PREFIX}{prefix}")), consistency }
    }

    /// Any client can write keys under the prefix, so the name may be invalid.
    pub async fn next<K: Kv>(&mut self, kv: &K) -> Result<Option<String>, ClientError> {
        loop {
            let range = self.rest.clone();
            let request =
                RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
            let Some(first) = kv.range(request, self.consistency).await?.1.kvs.pop() else {
                return Ok(None);
            };
            let name = &first.key[TASKS_PREFIX.len()..];
            if let Some(length) = name.iter().position(|byte| *byte == b'/') {
                self.rest.key =
                    KeyRange::prefix(first.key.slice(..=TASKS_PREFIX.len() + length)).range_end;
                return Ok(Some(String::from_utf8_lossy(&name[..length]).into_owned()));
            }
            self.rest.key = [&first.key[..], b"\0"].concat().into();
        }
    }
}

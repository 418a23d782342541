//! [`AclLog`]: this node's recent denials and failed logins, for `ACL LOG` and `INFO`.

use std::collections::VecDeque;

use synod_resp::Reply;
use synod_resp::acl::Reason;

#[derive(Default)]
pub(crate) struct AclLog {
    /// The newest is first.
    entries: VecDeque<Entry>,
    next_id: u64,
    /// By [`Reason`].
    totals: [u64; 5],
}

/// Equal events within a minute of each other share an entry.
#[derive(PartialEq, Eq)]
pub(crate) struct Event {
    pub reason: Reason,
    pub context: &'static str,
    pub object: String,
    pub user: String,
}

struct Entry {
    event: Event,
    client: String,
    id: u64,
    count: u64,
    created_ms: u64,
    updated_ms: u64,
}

impl AclLog {
    pub fn add(&mut self, event: Event, client: String, now_ms: u64, max_entries: usize) {
        self.totals[event.reason as usize] += 1;
        let is_same = |old: &Entry| old.event == event && now_ms < old.updated_ms + GROUPING_MS;
        let same = self.entries.iter().take(MAX_COMPARED).position(is_same);
        let (id, count, created_ms) = match same.and_then(|at| self.entries.remove(at)) {
            Some(old) => (old.id, old.count + 1, old.created_ms),
            None => (self.next_id, 1, now_ms),
        };
        self.next_id += u64::from(same.is_none());
        self.entries.push_front(Entry { event, client, id, count, created_ms, updated_ms: now_ms });
        self.entries.truncate(max_entries);
    }

    /// With a user, only its entries.
    pub fn clear(&mut self, user: Option<&str>) {
        self.entries.retain(|entry| user.is_some_and(|user| entry.event.user != user));
    }

    pub fn newest(&self, user: Option<&str>, count: usize, now_ms: u64) -> Reply {
        let is_shown = |entry: &&Entry| user.is_none_or(|user| entry.event.user == user);
        Reply::array(self.entries.iter().filter(is_shown).take(count).map(|entry| {
            Reply::fields([
                ("count", entry.count.into()),
                ("reason", entry.event.reason.name().into()),
                ("context", entry.event.context.into()),
                ("object", entry.event.object.clone().into()),
                ("username", entry.event.user.clone().into()),
                (
                    "age-seconds",
                    Reply::Double(now_ms.saturating_sub(entry.updated_ms) as f64 / 1000.0),
                ),
                ("client-info", entry.client.clone().into()),
                ("entry-id", entry.id.into()),
                ("timestamp-created", entry.created_ms.into()),
                ("timestamp-last-updated", entry.updated_ms.into()),
            ])
        }))
    }

    pub fn info_lines(&self) -> String {
        let totals = ["auth", "db", "cmd", "key", "channel"].into_iter().zip(self.totals);
        String::from_iter(totals.map(|(name, total)| format!("acl_access_denied_{name}:{total}\n")))
    }
}

const GROUPING_MS: u64 = 60_000;
const MAX_COMPARED: usize = 10;

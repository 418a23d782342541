//! [`UsedNames`]: the names of topics for which this broker's connections may hold a position or a sequence
//! number. Another log must not get such a name (`synod-tables/src/router/topic_clients.rs`).
//!
//! A connection uses a name from its first fetch or idempotent batch until it ends. So does one that asks for
//! a missing topic, because that is all that the clients of a deleted topic do.

use std::collections::BTreeMap;
use std::sync::Mutex;

use synod_base::lock;
use synod_tables::MAX_PARTITIONS;
use tokio::sync::Notify;

use crate::apis::check_name;
use crate::host::Resource;
use crate::session::Session;

/// The names that one broker's connections use.
#[derive(Default)]
pub struct UsedNames {
    /// The number of connections, by name and client host.
    counts: Mutex<BTreeMap<(String, String), usize>>,
    changed: Notify,
}

impl UsedNames {
    /// Each name with the host of one of its clients.
    pub fn all(&self) -> BTreeMap<String, String> {
        lock(&self.counts).keys().cloned().collect()
    }

    /// Waits for a change since it last returned. It serves a single waiter.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Session<'_> {
    pub fn use_name(&self, name: &str) {
        if !self.has_connection || self.state().used_names.contains(name) {
            return;
        }
        if check_name(name).is_ok()
            && self.may_describe(Resource::Topic, name)
            && self.state().used_names.len() < MAX_PARTITIONS
            && self.state().used_names.insert(name.into())
        {
            let UsedNames { counts, changed } = &self.broker.used_names;
            *lock(counts).entry((name.into(), self.host.client_host())).or_default() += 1;
            changed.notify_one();
        }
    }

    pub fn release_names(&self) {
        let UsedNames { counts, changed } = &self.broker.used_names;
        let names = std::mem::take(&mut self.state().used_names);
        for name in names {
            let (mut counts, key) = (lock(counts), (name, self.host.client_host()));
            if let Some(count @ 2..) = counts.remove(&key) {
                counts.insert(key, count - 1);
            }
            changed.notify_one();
        }
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.release_names();
    }
}

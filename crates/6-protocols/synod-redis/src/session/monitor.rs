//! `MONITOR`: the commands that this node's clients send, as they come.

use bytes::Bytes;
use synod_resp::commands::Spec;
use synod_resp::limits::MAX_CALL_BYTES;
use synod_resp::partition::{Message, Topic};

use super::{Session, size_of_words};
use crate::latency::abbreviate;
use crate::locked;

impl Session<'_> {
    pub(super) fn set_monitor(&mut self, is_on: bool) {
        self.is_monitor = is_on;
        let mut monitors = locked(&self.service.monitors);
        monitors.retain(|other| other.id != self.client.id);
        monitors.extend(is_on.then(|| self.client.clone()));
    }

    /// Delivers the command as a message on [`MONITOR_TOPIC`].
    pub(super) fn feed_monitors(&self, spec: &Spec, words: &[Bytes]) {
        let monitors = locked(&self.service.monitors);
        if monitors.is_empty() || self.is_monitor || spec.may_have_password() {
            return;
        }
        let time = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        let mut line = format!("{time:.6} [{} {}]", self.db, self.client.addrs.remote);
        let short = (size_of_words(words) > MAX_CALL_BYTES).then(|| abbreviate(spec, words));
        let words = short.as_deref().unwrap_or(words);
        line.extend(words.iter().map(|word| format!(" \"{}\"", word.escape_ascii())));
        let message = Message { topic: MONITOR_TOPIC, channel: Bytes::new(), text: line.into() };
        monitors.iter().for_each(|monitor| monitor.deliver(&message));
    }
}

/// Monitor messages have an empty channel name, which distinguishes them from messages of a real channel.
pub(super) const MONITOR_TOPIC: Topic = Topic::Channel(Bytes::from_static(b"monitor"));

//! Chooses the sender's next notification, and schedules retries.
//!
//! One notification is in flight at a time, and those of one alert stay in order. Each alert has its own
//! backoff, and first attempts go before retries, so a notification that the receiver will never accept
//! delays no other alert.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::{Backoff, Instant};

use super::Now;
use crate::notification::Notification;
use crate::notification_log::{AlertKey, Delivery, Entry, NotificationLog};
use crate::settings::Settings;
use crate::webhook::Webhook;

#[derive(Debug, Default)]
pub(super) struct Notifier {
    in_flight: Option<Entry>,
    /// The receiver of the last notification. A new receiver resets all backoffs.
    webhook: Option<Webhook>,
    /// The alerts whose last attempt failed and that still have a message to send.
    failures: BTreeMap<AlertKey, FailedAttempt>,
}

#[derive(Debug)]
struct FailedAttempt {
    reason: String,
    at: Instant,
    retries: u32,
}

impl Notifier {
    pub fn next(
        &mut self,
        now: Now,
        settings: &Settings,
        log: &mut NotificationLog,
        writer: u64,
    ) -> Option<Notification> {
        if self.is_busy() {
            return None;
        }
        if self.webhook.as_ref() != settings.webhook() {
            (self.webhook, self.failures) = (settings.webhook().cloned(), BTreeMap::new());
        }
        let keys = || unsent(now, settings, log).map(|one| &one.key);
        let pending: BTreeSet<&AlertKey> = keys().collect();
        self.failures.retain(|key, _| pending.contains(key));
        let is_retry_due = |key: &&AlertKey| {
            self.failures
                .get(*key)
                .is_some_and(|last| now.instant >= last.at + BACKOFF.delay(last.retries))
        };
        let untried = keys().find(|key| !self.failures.contains_key(*key));
        let key = untried.or_else(|| keys().find(is_retry_due))?;
        let candidates = unsent(now, settings, log).filter(|one| one.key == *key);
        let mut first =
            candidates.min_by_key(|one| (one.ends_ms.is_none(), one.starts_ms))?.clone();
        match first.delivery {
            Delivery::Confirmed => log.record_resolution(writer, &first.key),
            _ => first.known_resolutions = log.resolutions(&first.key),
        }
        let entry = rewrite(first, Delivery::Unknown, log, writer);
        self.in_flight = Some(entry.clone());
        Some(Notification(entry))
    }

    pub fn on_posted(
        &mut self,
        now: Now,
        outcome: Result<(), String>,
        log: &mut NotificationLog,
        writer: u64,
    ) {
        let Some(posted) = self.in_flight.take() else { return };
        let (key, before) = (posted.key.clone(), self.failures.remove(&posted.key));
        if posted.delivery != Delivery::Confirmed {
            // Even if another sender has removed the entry: the webhook may have received this last.
            let delivery = if outcome.is_ok() { Delivery::Confirmed } else { Delivery::Unknown };
            rewrite(posted, delivery, log, writer);
        } else {
            log.record_resolution(writer, &posted.key);
            // Keep other versions: their senders may have sent `firing` after this notification.
            let mut is_done = outcome.is_ok();
            log.take(|one| *one == posted && std::mem::take(&mut is_done));
        }
        if let Err(reason) = outcome {
            let retries = before.map_or(0, |last| last.retries.saturating_add(1));
            self.failures.insert(key, FailedAttempt { reason, at: now.instant, retries });
        }
    }

    /// A rejected message is retried like any other, until its alert fires again: the receiver may
    /// never take it, and must still hear of the new firing.
    pub fn on_rejected(
        &mut self,
        now: Now,
        reason: String,
        log: &mut NotificationLog,
        writer: u64,
    ) {
        let Some(posted) = self.in_flight.clone() else { return };
        self.on_posted(now, Err(reason), log, writer);
        let is_later = |one: &Entry| one.key == posted.key && one.starts_ms > posted.starts_ms;
        if posted.ends_ms.is_some() && log.entries().any(is_later) {
            log.take(|one| one.is_version_of(&posted));
            self.failures.remove(&posted.key);
        }
    }

    pub fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn error(&self) -> Option<String> {
        let latest = self.failures.values().max_by_key(|failure| failure.at);
        latest.map(|failure| failure.reason.clone())
    }
}

/// Merges all versions of an entry into a new one, whose delivery state is at least `delivery`.
fn rewrite(mut entry: Entry, delivery: Delivery, log: &mut NotificationLog, writer: u64) -> Entry {
    entry.delivery = entry.delivery.max(delivery);
    for version in log.take(|one| one.is_version_of(&entry)) {
        entry.ends_ms = entry.ends_ms.or(version.ends_ms);
    }
    log.add(writer, entry.clone());
    entry
}

/// A silence suppresses `firing`, but never the `resolved` of an alert that the webhook may have received.
pub(super) fn unsent<'a>(
    now: Now,
    settings: &Settings,
    log: &'a NotificationLog,
) -> impl Iterator<Item = &'a Entry> {
    log.entries().filter(move |one| is_due(now, settings, one))
}

fn is_due(now: Now, settings: &Settings, entry: &Entry) -> bool {
    match (entry.ends_ms, entry.delivery) {
        _ if settings.webhook().is_none() => false,
        (None, Delivery::Confirmed) => false,
        (Some(_), Delivery::Unknown | Delivery::Confirmed) => true,
        _ => settings.silenced_until_ms(&entry.key.name, now.wall_ms).is_none(),
    }
}

/// Drops ended entries that need no notification, and duplicates created by concurrent senders.
pub(super) fn reconcile(now: Now, settings: &Settings, log: &mut NotificationLog, writer: u64) {
    log.take(|one| one.ends_ms.is_some() && !is_due(now, settings, one));
    let mut kept: BTreeMap<AlertKey, Entry> = BTreeMap::new();
    for one in log.firing() {
        if kept.get(&one.key).is_none_or(|other| one.delivery >= other.delivery) {
            kept.insert(one.key.clone(), one.clone());
        }
    }
    for (key, kept) in kept {
        // A late `resolved` of an earlier firing would close the current one at the receiver.
        let is_covered = |one: &Entry| {
            one.key == key && (one.ends_ms.is_none() || kept.delivery == Delivery::Confirmed)
        };
        // The other side of a partition sent `resolved`, possibly later: send `firing` again.
        let is_in_doubt = kept.delivery == Delivery::Confirmed
            && !log.resolutions(&key).is_subset(&kept.known_resolutions);
        if is_in_doubt || log.entries().filter(|one| is_covered(one)).count() > 1 {
            log.take(is_covered);
            let delivery = if is_in_doubt { Delivery::Unknown } else { kept.delivery };
            log.add(writer, Entry { delivery, ..kept });
        }
    }
    let missed =
        log.entries().filter(|one| one.ends_ms.is_some() && one.delivery != Delivery::Confirmed);
    let mut too_many = missed.count().saturating_sub(MAX_MISSED);
    for delivery in [Delivery::Unsent, Delivery::Unknown] {
        log.take(|one| {
            let is_dropped = too_many > 0 && one.ends_ms.is_some() && one.delivery == delivery;
            too_many -= usize::from(is_dropped);
            is_dropped
        });
    }
}

/// Without jitter, because only one node sends.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// Alerts that fired and resolved while the webhook was unavailable. Beyond this, the oldest are dropped.
const MAX_MISSED: usize = 200;

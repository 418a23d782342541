//! What the sender tells the webhook next, and when it tries again.
//!
//! One message is under way at a time. Those of one alert keep their order. Each alert has its own
//! retry delay, and first attempts go before retries, so a message that the receiver will never
//! take delays no other alert.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::Instant;

use super::Now;
use crate::ledger::{Episode, Ledger, Subject, Told};
use crate::message::Message;
use crate::settings::Settings;
use crate::webhook::Webhook;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    under_way: Option<Episode>,
    /// Where the last one went.
    webhook: Option<Webhook>,
    /// The alerts whose last attempt failed and that still have a message to send.
    failures: BTreeMap<Subject, Failure>,
}

#[derive(Debug)]
struct Failure {
    reason: String,
    at: Instant,
    pause: Duration,
}

impl Outbox {
    pub fn next(
        &mut self,
        now: Now,
        settings: &Settings,
        ledger: &mut Ledger,
        writer: u64,
    ) -> Option<Message> {
        if self.is_busy() {
            return None;
        }
        if self.webhook.as_ref() != settings.webhook() {
            (self.webhook, self.failures) = (settings.webhook().cloned(), BTreeMap::new());
        }
        let subjects = || unsent(now, settings, ledger).map(|one| &one.subject);
        let pending: BTreeSet<&Subject> = subjects().collect();
        self.failures.retain(|subject, _| pending.contains(subject));
        let is_retry_due = |subject: &&Subject| {
            self.failures.get(*subject).is_some_and(|last| now.instant >= last.at + last.pause)
        };
        let untried = subjects().find(|subject| !self.failures.contains_key(*subject));
        let subject = untried.or_else(|| subjects().find(is_retry_due))?;
        let of_it = unsent(now, settings, ledger).filter(|one| one.subject == *subject);
        let mut first = of_it.min_by_key(|one| (one.ends_ms.is_none(), one.starts_ms))?.clone();
        match first.told {
            Told::Yes => ledger.call_off(writer, &first.subject),
            _ => first.told_after = ledger.call_offs(&first.subject),
        }
        let episode = rewrite(first, Told::Perhaps, ledger, writer);
        self.under_way = Some(episode.clone());
        Some(Message(episode))
    }

    pub fn on_posted(
        &mut self,
        now: Now,
        outcome: Result<(), String>,
        ledger: &mut Ledger,
        writer: u64,
    ) {
        let Some(posted) = self.under_way.take() else { return };
        let (subject, before) = (posted.subject.clone(), self.failures.remove(&posted.subject));
        if posted.told != Told::Yes {
            // Even if another sender is done with it by now: the webhook may have heard this last.
            let told = if outcome.is_ok() { Told::Yes } else { Told::Perhaps };
            rewrite(posted, told, ledger, writer);
        } else {
            ledger.call_off(writer, &posted.subject);
            // Not other versions: their senders may have told that it fires after this.
            let mut is_done = outcome.is_ok();
            ledger.take(|one| *one == posted && std::mem::take(&mut is_done));
        }
        if let Err(reason) = outcome {
            let pause = before.map_or(FIRST_PAUSE, |last| last.pause * 2).min(LONGEST_PAUSE);
            self.failures.insert(subject, Failure { reason, at: now.instant, pause });
        }
    }

    /// A rejected message is retried like any other, until its alert fires again: the receiver may
    /// never take it, and must still hear of the new firing.
    pub fn on_rejected(&mut self, now: Now, reason: String, ledger: &mut Ledger, writer: u64) {
        let Some(posted) = self.under_way.clone() else { return };
        self.on_posted(now, Err(reason), ledger, writer);
        let is_later =
            |one: &Episode| one.subject == posted.subject && one.starts_ms > posted.starts_ms;
        if posted.ends_ms.is_some() && ledger.episodes().any(is_later) {
            ledger.take(|one| one.is(&posted));
            self.failures.remove(&posted.subject);
        }
    }

    pub fn is_busy(&self) -> bool {
        self.under_way.is_some()
    }

    pub fn error(&self) -> Option<String> {
        let latest = self.failures.values().max_by_key(|failure| failure.at);
        latest.map(|failure| failure.reason.clone())
    }
}

/// Makes one new entry of all versions of an episode, told at least so far.
fn rewrite(mut episode: Episode, told: Told, ledger: &mut Ledger, writer: u64) -> Episode {
    episode.told = episode.told.max(told);
    for version in ledger.take(|one| one.is(&episode)) {
        episode.ends_ms = episode.ends_ms.or(version.ends_ms);
    }
    ledger.add(writer, episode.clone());
    episode
}

/// A silence keeps back that something fires, never that it is over once the webhook may know of it.
pub(super) fn unsent<'a>(
    now: Now,
    settings: &Settings,
    ledger: &'a Ledger,
) -> impl Iterator<Item = &'a Episode> {
    ledger.episodes().filter(move |one| is_due(now, settings, one))
}

fn is_due(now: Now, settings: &Settings, episode: &Episode) -> bool {
    match (episode.ends_ms, episode.told) {
        _ if settings.webhook().is_none() => false,
        (None, Told::Yes) => false,
        (Some(_), Told::Perhaps | Told::Yes) => true,
        _ => settings.silenced_until_ms(&episode.subject.name, now.wall_ms).is_none(),
    }
}

/// Drops what nobody is to hear, and what two senders have made twice.
pub(super) fn settle(now: Now, settings: &Settings, ledger: &mut Ledger, writer: u64) {
    ledger.take(|one| one.ends_ms.is_some() && !is_due(now, settings, one));
    let mut kept: BTreeMap<Subject, Episode> = BTreeMap::new();
    for one in ledger.firing() {
        if kept.get(&one.subject).is_none_or(|other| one.told >= other.told) {
            kept.insert(one.subject.clone(), one.clone());
        }
    }
    for (subject, kept) in kept {
        // A late `resolved` of an earlier time would call off what the webhook knows to fire.
        let is_covered = |one: &Episode| {
            one.subject == subject && (one.ends_ms.is_none() || kept.told == Told::Yes)
        };
        // The other side of a partition has said `resolved`, maybe later: it is told again.
        let is_in_doubt =
            kept.told == Told::Yes && !ledger.call_offs(&subject).is_subset(&kept.told_after);
        if is_in_doubt || ledger.episodes().filter(|one| is_covered(one)).count() > 1 {
            ledger.take(is_covered);
            let told = if is_in_doubt { Told::Perhaps } else { kept.told };
            ledger.add(writer, Episode { told, ..kept });
        }
    }
    let missed = ledger.episodes().filter(|one| one.ends_ms.is_some() && one.told != Told::Yes);
    let mut too_many = missed.count().saturating_sub(MOST_MISSED);
    for told in [Told::No, Told::Perhaps] {
        ledger.take(|one| {
            let goes = too_many > 0 && one.ends_ms.is_some() && one.told == told;
            too_many -= usize::from(goes);
            goes
        });
    }
}

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Alerts that came and went while the webhook took nothing. Beyond that the oldest are never told.
const MOST_MISSED: usize = 200;

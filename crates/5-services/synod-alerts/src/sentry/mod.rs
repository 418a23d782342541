//! One node's part in alerts, as a machine: what it sees and hears goes in, messages come out.
//!
//! In each round a node asks all others for their [`Report`]. Every node keeps the times for which conditions
//! have held (`judge.rs`), so none begins anew at a failover. One of them is the sender (`roll.rs`): it alone
//! changes the ledger and tells the webhook (`outbox.rs`).
//!
//! The host shows [`Sentry::report`] to the others before it begins the next round. When the ledger has
//! changed it keeps it on disk and hands it to the others, and posts a message only after that: whoever goes
//! on then knows what the webhook may have heard.

mod judge;
mod outbox;
mod roll;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_base::{Instant, NodeId, Term};
use synod_registry::Service;

use crate::board::Board;
use crate::ledger::Ledger;
use crate::message::Message;
use crate::meter::Reading;
use crate::settings::Settings;
use judge::Judge;
use outbox::Outbox;
use roll::Roll;

/// Decides what fires, and whether this node tells it.
#[derive(Debug)]
pub struct Sentry {
    writer: u64,
    roll: Roll,
    judge: Judge,
    outbox: Outbox,
    ledger: Ledger,
}

/// The time by both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// For how long something lasts.
    pub instant: Instant,
    /// Since 1970: for people, and for the end of silences.
    pub wall_ms: u64,
}

/// What a node has found out in one round.
#[derive(Debug, Default)]
pub struct Round {
    /// The leader it knows, and in which term.
    pub leader: Option<(Term, NodeId)>,
    /// The names of all members, its own too.
    pub members: BTreeMap<NodeId, String>,
    /// What its [`Meter`](crate::Meter) says.
    pub readings: BTreeMap<String, Reading>,
    /// Whether settings, members and services have caught up with that leader.
    pub is_current: bool,
    /// The registry.
    pub services: BTreeMap<String, Arc<Service>>,
    /// Of those that have answered.
    pub reports: BTreeMap<NodeId, Report>,
}

/// What a node tells the others. The default is that of a node that has never heard of alerts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// `None` while it makes no rounds.
    standing: Option<Standing>,
    ledger: Ledger,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Standing {
    /// Term and id.
    leader: Option<(u64, u64)>,
    /// It sends, or is about to.
    claims: bool,
    readings: BTreeMap<String, Reading>,
    webhook_error: Option<String>,
}

impl Sentry {
    /// With the ledger that it had. `writer` is a number that no other start of any node has.
    #[must_use]
    pub fn new(node: NodeId, writer: u64, ledger: Ledger) -> Sentry {
        let (judge, outbox) = (Judge::default(), Outbox::default());
        Sentry { writer, roll: Roll::new(node), judge, outbox, ledger }
    }

    /// A round has ended.
    pub fn on_round(&mut self, now: Now, settings: &Settings, round: &Round) {
        round.reports.values().for_each(|report| self.ledger.merge(&report.ledger));
        self.roll.on_round(round, self.outbox.is_busy());
        self.judge.look(now, settings, round, &self.roll);
        if self.roll.is_sender() {
            self.judge.record(now, settings, &mut self.ledger, self.writer);
            outbox::settle(now, settings, &mut self.ledger, self.writer);
        }
        if self.is_idle(settings) {
            *self = Sentry::new(self.roll.node(), self.writer, std::mem::take(&mut self.ledger));
        }
    }

    /// Another node hands on its ledger.
    pub fn on_ledger(&mut self, ledger: &Ledger) {
        self.ledger.merge(ledger);
    }

    /// The webhook has taken the last message, or nobody knows, for this reason.
    pub fn on_posted(&mut self, now: Now, outcome: Result<(), String>) {
        self.outbox.on_posted(now, outcome, &mut self.ledger, self.writer);
    }

    /// The webhook has rejected the last message itself, with a 4xx status. Call this instead of
    /// [`on_posted`](Sentry::on_posted).
    pub fn on_rejected(&mut self, now: Now, reason: String) {
        self.outbox.on_rejected(now, reason, &mut self.ledger, self.writer);
    }

    /// What to post now. There is no further one before [`on_posted`](Sentry::on_posted).
    pub fn next_message(&mut self, now: Now, settings: &Settings) -> Option<Message> {
        let is_sender = self.roll.is_sender();
        is_sender.then(|| self.outbox.next(now, settings, &mut self.ledger, self.writer))?
    }

    /// Whether another round is needed. After the last rule has gone they come to an end.
    #[must_use]
    pub fn wants_round(&self, settings: &Settings) -> bool {
        !self.is_idle(settings) || self.roll.own().is_some()
    }

    /// Whether a node that makes no rounds must be handed the ledger: it may be the one to send.
    #[must_use]
    pub fn must_wake_others(&self) -> bool {
        !self.ledger.is_empty() && self.roll.has_sleepers()
    }

    /// For the disk, and for the others.
    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// For whoever asks.
    #[must_use]
    pub fn report(&self) -> Report {
        let webhook_error = self.outbox.error();
        let standing = self.roll.own().map(|own| Standing { webhook_error, ..own.clone() });
        Report { standing, ledger: self.ledger.clone() }
    }

    /// For people.
    #[must_use]
    pub fn board(&self, now: Now, settings: &Settings) -> Board {
        let unsent = outbox::unsent(now, settings, &self.ledger).count();
        let sender = self.roll.awake().find(|(_, standing)| standing.claims);
        let webhook_error = sender.and_then(|(node, standing)| match node == self.roll.node() {
            true => self.outbox.error(),
            false => standing.webhook_error.clone(),
        });
        let without_metric = settings.rules().filter(|(_, rule)| {
            let readings = self.roll.awake().filter_map(|(_, one)| one.readings.get(&rule.text));
            readings.map(|reading| *reading == Reading::NoMetric).min() == Some(true)
        });
        let board = Board {
            alerts: self.judge.alerts(&self.ledger),
            webhook_error: webhook_error.filter(|_| unsent > 0),
            unsent,
            sender: sender.map(|(node, _)| self.roll.name(node)),
            without_metric: without_metric.map(|(name, _)| name.clone()).collect(),
            ..Board::default()
        };
        board.with(settings, now.wall_ms)
    }

    fn is_idle(&self, settings: &Settings) -> bool {
        settings.rules().next().is_none() && self.ledger.is_empty() && !self.outbox.is_busy()
    }
}

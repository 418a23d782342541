//! The host of this node's [`AlertManager`]: rounds by the clock, the disk, the peers and the webhook, in
//! the order that it asks for. Rounds go on while a message is under way.

use std::time::Duration;

use synod_alerts::{AlertManager, MetricEvaluator, NotificationLog, Now, Settings};
use synod_base::NodeId;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::kept::{Keeper, Kept};
use super::metrics::AlertMetrics;
use super::peers::{Peer, Peers};
use super::post::{PostError, post};
use super::survey::{Survey, Surveyed};
use super::{Lookout, json, wall_ms};
use crate::node_loop::Clock;
use crate::protocols::ServerContext;

/// Waits until somebody uses alerts, then patrols until the server ends.
pub(super) fn when_needed(context: &ServerContext<'_>) -> impl Future<Output = ()> + use<> {
    let (lookout, mut stop) = (context.alert_state.clone(), context.stop.clone());
    let data = context.folder.path();
    let metrics = context.metrics.with(|registry| AlertMetrics::register(registry, data));
    let (keeper, survey) = (Keeper::new(data, lookout.local.node), Survey::new(context));
    let url = context.client_urls.first().cloned().unwrap_or_default();
    async move {
        if !keeper.has_files() {
            tokio::select! {
                () = lookout.settings.wait_for(|all| all.rules().next().map(drop)) => {}
                () = lookout.notes.arrival() => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
        // The thread ends when this is dropped, so also with this task.
        let (alive, end) = oneshot::channel();
        let thread = tokio::task::spawn_blocking(move || {
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    runtime.block_on(Patrol::new(lookout, keeper, metrics, url).run(survey, end));
                    // A name may still be looked up.
                    runtime.shutdown_background();
                }
                Err(error) => tracing::error!("cannot start alerting on this node: {error}"),
            }
        });
        drop(stop.wait_for(|stop| *stop).await);
        drop(alive);
        drop(thread.await);
    }
}

struct Patrol {
    lookout: Lookout,
    keeper: Keeper,
    metrics: AlertMetrics,
    /// Where clients reach this node.
    url: String,
    clock: Clock,
    meter: MetricEvaluator,
    alert_manager: AlertManager,
    /// The store's, or until that answers those that were kept.
    settings: Settings,
    members: Vec<Peer>,
    /// Those of them that have answered lately: no message waits for the others.
    answering: Vec<Peer>,
    peers: Peers,
    posting: JoinSet<Result<(), PostError>>,
}

impl Patrol {
    fn new(lookout: Lookout, mut keeper: Keeper, metrics: AlertMetrics, url: String) -> Patrol {
        let Kept { settings, members, ledger } = keeper.load();
        Patrol {
            alert_manager: AlertManager::new(lookout.local.node, fastrand::u64(..), ledger),
            peers: Peers::new(&lookout),
            lookout,
            keeper,
            metrics,
            url,
            clock: Clock::start(),
            meter: MetricEvaluator::default(),
            settings,
            members,
            answering: Vec::new(),
            posting: JoinSet::new(),
        }
    }

    async fn run(mut self, mut survey: Survey, mut end: oneshot::Receiver<()>) {
        survey.members = self.members.clone();
        let (mut resting, mut rounds, mut pause) = (Some(survey), JoinSet::new(), FIRST_PAUSE);
        loop {
            self.keep_and_show();
            if let Some(mut survey) =
                resting.take_if(|_| self.alert_manager.wants_round(&self.settings))
            {
                let pause = std::mem::replace(&mut pause, PAUSE);
                rounds.spawn(async move {
                    sleep(pause).await;
                    (survey.round().await, survey)
                });
            }
            let known = &self.settings;
            let if_new = |now: &Settings| (now.is_loaded() && now != known).then(|| now.clone());
            // A round is judged by all that has come before its end.
            tokio::select! {
                biased;
                _ = &mut end => break,
                settings = self.lookout.settings.wait_for(if_new) => self.settings = settings,
                () = self.lookout.notes.arrival() => self.take_ledgers(),
                Some(done) = rounds.join_next() => {
                    let (surveyed, survey) = done.expect("a round does not panic");
                    self.members = resting.insert(survey).members.clone();
                    self.on_round(surveyed).await;
                    self.post_next().await;
                }
                Some(outcome) = self.posting.join_next() => {
                    let outcome = outcome.map_err(|error| PostError::Failed(error.to_string()));
                    self.on_posted(outcome.flatten()).await;
                    self.post_next().await;
                }
            }
        }
        self.take_ledgers();
        // Or the next sender would repeat it.
        if let Ok(Some(Ok(outcome))) = timeout(LAST_WAIT, self.posting.join_next()).await {
            self.on_posted(outcome).await;
        }
        self.keep_and_show();
    }

    fn take_ledgers(&mut self) {
        for note in self.lookout.notes.take() {
            match serde_json::from_slice::<NotificationLog>(&note) {
                Ok(ledger) => self.alert_manager.on_notification_log(&ledger),
                Err(error) => {
                    tracing::warn!("cannot decode the alert state received from a peer: {error}")
                }
            }
        }
    }

    async fn on_round(&mut self, Surveyed { mut round, page }: Surveyed) {
        let now = self.now();
        if let Some(page) = page {
            round.readings = self.meter.read(now.instant, &self.settings, &page);
        }
        self.answering = self.members.clone();
        self.answering.retain(|peer| round.reports.contains_key(&NodeId(peer.id)));
        let before = self.alert_manager.notification_log().clone();
        self.alert_manager.on_round(now, &self.settings, &round);
        if *self.alert_manager.notification_log() != before || self.alert_manager.must_wake_others()
        {
            self.hand_on().await;
        }
    }

    async fn on_posted(&mut self, outcome: Result<(), PostError>) {
        match &outcome {
            Ok(()) => self.metrics.sent.inc(),
            Err(PostError::Rejected(reason) | PostError::Failed(reason)) => {
                tracing::warn!("alert webhook delivery failed and will be retried: {reason}");
                self.metrics.failed.inc()
            }
        };
        let now = self.now();
        match outcome {
            Ok(()) => self.alert_manager.on_posted(now, Ok(())),
            Err(PostError::Rejected(reason)) => self.alert_manager.on_rejected(now, reason),
            Err(PostError::Failed(reason)) => self.alert_manager.on_posted(now, Err(reason)),
        }
        self.hand_on().await;
    }

    async fn post_next(&mut self) {
        let Some(webhook) = self.settings.webhook().cloned() else { return };
        let Some(message) = self.alert_manager.next_notification(self.now(), &self.settings) else {
            return;
        };
        self.hand_on().await;
        self.keep_and_show();
        let body = message.body(self.lookout.local.cluster, &self.url);
        self.posting.spawn(post(webhook, json(&body)));
    }

    async fn hand_on(&mut self) {
        let answers =
            self.peers.call(&self.answering, &json(self.alert_manager.notification_log())).await;
        self.answering.retain(|peer| answers.contains_key(&NodeId(peer.id)));
    }

    fn keep_and_show(&mut self) {
        self.lookout.notes.publish(json(&self.alert_manager.report()).into());
        let (settings, members) = (self.settings.clone(), self.members.clone());
        let kept =
            Kept { settings, members, ledger: self.alert_manager.notification_log().clone() };
        self.lookout.notes.while_busy(|| self.keeper.keep(kept));
        let board = self.alert_manager.overview(self.now(), &self.settings);
        self.metrics.firing.set(board.firing().count() as i64);
        self.lookout.board.send_replace(board);
    }

    fn now(&self) -> Now {
        Now { instant: self.clock.now(), wall_ms: wall_ms() }
    }
}

/// By then a node that starts has looked at its disk.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Between rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// For the webhook's answer, when the server ends.
const LAST_WAIT: Duration = Duration::from_secs(2);

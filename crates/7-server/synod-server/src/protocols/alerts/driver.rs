//! Drives this node's [`AlertManager`]: timed rounds, and IO to the disk, the peers and the webhook in
//! the order that it requires. Rounds continue while a notification is in flight.

use std::time::Duration;

use synod_alerts::{AlertManager, MetricEvaluator, NotificationLog, Now, Settings};
use synod_base::NodeId;
use synod_client::background::{LoopStatus, essential_thread};
use synod_protocol::outside::{GateState, OutsideGate};
use synod_request::groups::is_large_cluster;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::metrics::AlertMetrics;
use super::peers::{Peer, Peers};
use super::poller::{PollResult, Poller};
use super::post::{PostError, post};
use super::state_file::{SavedState, StateFile};
use super::{AlertState, json};
use crate::node_loop::Clock;
use crate::protocols::ServerContext;

/// Waits until alerts are in use, then evaluates them until the server stops.
pub(super) fn when_needed(context: &ServerContext<'_>) -> impl Future<Output = ()> + use<> {
    let (alert_state, mut stop) = (context.alert_state.clone(), context.stop.clone());
    let data = context.folder.path();
    let metrics = context.metrics.with(|registry| AlertMetrics::register(registry, data));
    let (state_file, poller) = (StateFile::new(data, alert_state.local.node), Poller::new(context));
    let url = context.client_urls.first().cloned().unwrap_or_default();
    let outside = context.outside();
    async move {
        if !state_file.has_files() {
            tokio::select! {
                () = alert_state.settings.wait_for(|all| all.rules().next().map(drop)) => {}
                () = alert_state.gossip.arrival() => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
        // The thread ends when this is dropped, so also with this task.
        let (alive, mut end) = oneshot::channel::<()>();
        let status = LoopStatus::new("alerts");
        let thread = tokio::task::spawn_blocking(essential_thread("alerts", move || {
            // It fails without file descriptors.
            let runtime = loop {
                let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
                match status.record(built) {
                    Some(runtime) => break runtime,
                    None if end.try_recv() == Err(oneshot::error::TryRecvError::Closed) => return,
                    None => std::thread::park_timeout(PAUSE),
                }
            };
            let driver = AlertDriver::new(alert_state, state_file, metrics, url, outside);
            runtime.block_on(driver.run(poller, &status, end));
            // A name may still be looked up.
            runtime.shutdown_background();
        }));
        drop(stop.wait_for(|stop| *stop).await);
        drop(alive);
        drop(thread.await);
    }
}

struct AlertDriver {
    alert_state: AlertState,
    state_file: StateFile,
    metrics: AlertMetrics,
    /// Where clients reach this node.
    url: String,
    outside: OutsideGate,
    clock: Clock,
    meter: MetricEvaluator,
    alert_manager: AlertManager,
    /// The store's, or until that answers those that were kept.
    settings: Settings,
    members: Vec<Peer>,
    /// Those of them that have answered lately: no message waits for the others.
    answering: Vec<Peer>,
    peers: Peers,
    /// The last round asked all members of a large cluster, so this node passes their reports on.
    is_relay: bool,
    posting: JoinSet<Result<(), PostError>>,
}

impl AlertDriver {
    fn new(
        alert_state: AlertState,
        mut state_file: StateFile,
        metrics: AlertMetrics,
        url: String,
        outside: OutsideGate,
    ) -> AlertDriver {
        let SavedState { settings, members, ledger } = state_file.load();
        AlertDriver {
            alert_manager: AlertManager::new(alert_state.local.node, fastrand::u64(..), ledger),
            peers: Peers::new(&alert_state),
            alert_state,
            state_file,
            metrics,
            url,
            outside,
            clock: Clock::start(),
            meter: MetricEvaluator::default(),
            settings,
            members,
            answering: Vec::new(),
            is_relay: false,
            posting: JoinSet::new(),
        }
    }

    async fn run(
        mut self,
        mut poller: Poller,
        status: &LoopStatus,
        mut end: oneshot::Receiver<()>,
    ) {
        poller.members = self.members.clone();
        let (mut resting, mut rounds, mut first_pause) =
            (Some(poller), JoinSet::new(), Some(FIRST_PAUSE));
        loop {
            self.save_and_publish();
            if let Some(mut poller) =
                resting.take_if(|_| self.alert_manager.wants_round(&self.settings))
            {
                let pause = first_pause.take().unwrap_or_else(|| {
                    pause_before_round(self.members.len(), self.is_relay, self.now().wall_ms)
                });
                let must_ask_all = self.alert_manager.must_ask_all();
                let attempt = status.attempt();
                rounds.spawn(async move {
                    sleep(pause).await;
                    (poller.round(must_ask_all).await, poller, attempt)
                });
            }
            let known = &self.settings;
            let if_new = |now: &Settings| (now.is_loaded() && now != known).then(|| now.clone());
            // A round is judged by all that has come before its end.
            tokio::select! {
                biased;
                _ = &mut end => break,
                settings = self.alert_state.settings.wait_for(if_new) => self.settings = settings,
                () = self.alert_state.gossip.arrival() => self.take_ledgers(),
                Some(done) = rounds.join_next() => {
                    let (polled, poller, _attempt) = done.expect("a round does not panic");
                    self.members = resting.insert(poller).members.clone();
                    self.is_relay = false;
                    let Some(polled) = polled else { continue };
                    self.on_round(polled).await;
                    status.succeed();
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
        self.save_and_publish();
    }

    fn take_ledgers(&mut self) {
        for note in self.alert_state.gossip.take() {
            match serde_json::from_slice::<NotificationLog>(&note) {
                Ok(ledger) => self.alert_manager.on_notification_log(&ledger),
                Err(error) => {
                    tracing::warn!("cannot decode the alert state received from a peer: {error}")
                }
            }
        }
    }

    async fn on_round(&mut self, PollResult { mut round, page, relay }: PollResult) {
        let now = self.now();
        if let Some(page) = page {
            round.readings = self.meter.read(now.instant, &self.settings, &page);
        }
        self.answering = self.members.clone();
        self.answering.retain(|peer| round.reports.contains_key(&NodeId(peer.id)));
        self.answering.retain(|peer| relay.is_none_or(|relay| relay.0 == peer.id));
        self.is_relay = relay.is_none() && is_large_cluster(self.members.len());
        let before = self.alert_manager.notification_log().clone();
        self.alert_manager.on_lag(self.alert_state.lag.borrow().clone());
        self.alert_manager.on_round(now, &self.settings, &round);
        if *self.alert_manager.notification_log() != before || self.alert_manager.must_wake_others()
        {
            self.replicate().await;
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
        self.replicate().await;
    }

    async fn post_next(&mut self) {
        if self.outside.state() != GateState::Open {
            return;
        }
        let Some(webhook) = self.settings.webhook().cloned() else { return };
        let Some(message) = self.alert_manager.next_notification(self.now(), &self.settings) else {
            return;
        };
        self.replicate().await;
        self.save_and_publish();
        let body = message.body(self.alert_state.local.cluster, &self.url);
        self.posting.spawn(post(webhook, json(&body)));
    }

    async fn replicate(&mut self) {
        let answers =
            self.peers.call(&self.answering, &json(self.alert_manager.notification_log())).await;
        self.answering.retain(|peer| answers.contains_key(&NodeId(peer.id)));
    }

    fn save_and_publish(&mut self) {
        let report = match self.is_relay {
            true => self.alert_manager.report_for_all(),
            false => self.alert_manager.report(),
        };
        self.alert_state.gossip.publish(json(&report).into());
        let (settings, members) = (self.settings.clone(), self.members.clone());
        let kept =
            SavedState { settings, members, ledger: self.alert_manager.notification_log().clone() };
        self.alert_state.gossip.while_busy(|| self.state_file.save(kept));
        let overview = self.alert_manager.overview(self.now(), &self.settings);
        self.metrics.firing.set(overview.firing().count() as i64);
        self.alert_state.overview.send_replace(overview);
    }

    fn now(&self) -> Now {
        Now { instant: self.clock.now(), wall_ms: self.alert_state.clock.now_ms() }
    }
}

/// The rounds of a large cluster follow the clock, so the members fetch the relay's reports soon after it has
/// collected them, and wake it together.
fn pause_before_round(member_count: usize, is_relay: bool, wall_ms: u64) -> Duration {
    let interval = PAUSE_PER_MEMBER * member_count as u32;
    if interval <= 2 * PAUSE {
        return interval.max(PAUSE);
    }
    let interval_ms = interval.as_millis() as u64;
    let lead_ms = if is_relay { interval_ms / 4 } else { 0 };
    PAUSE.max(Duration::from_millis(interval_ms - (wall_ms + lead_ms) % interval_ms))
}

/// By then a node that starts has looked at its disk.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Between rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// Keeps the cost of rounds constant as the cluster grows.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(50);
/// For the webhook's answer, when the server ends.
const LAST_WAIT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_of_a_large_cluster_start_their_rounds_together_after_the_relay() {
        let start =
            |count, is_relay, ms| ms + pause_before_round(count, is_relay, ms).as_millis() as u64;
        assert_eq!([10, 2_500].map(|ms| start(100, false, ms)), [5_000; 2]);
        assert_eq!(start(100, true, 10), 3_750);
        assert_eq!(start(3, false, 10), 1_010);
    }
}

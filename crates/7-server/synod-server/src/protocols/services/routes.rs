//! The node as a router. It confirms an instance's drain when its own responses omit the instance, all
//! xDS clients have acknowledged that, and a grace period has passed: xDS clients acknowledge before they
//! act, and DNS and Consul clients never do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod_api::xds::{Resources, Stream};
use synod_base::{Revision, lock};
use synod_registry::{InstanceRecord, Routes, View};
use tokio::sync::Notify;

/// Where a node sends others.
pub(super) struct NodeRoutes {
    view: View,
    state: Mutex<State>,
    has_client: Notify,
}

#[derive(Default)]
struct State {
    streams: BTreeMap<u64, Stream>,
    opened: u64,
    resources: Resources,
    /// By service, id and revision of the record: since when no client has it.
    unused: BTreeMap<(String, String, Revision), Instant>,
    /// When each discovery service that is not implemented was last called.
    not_served: BTreeMap<&'static str, Instant>,
    errors: Vec<String>,
    polled_at: Option<Instant>,
}

/// A stream that counts until this is dropped.
pub(super) struct OpenStream {
    routes: Arc<NodeRoutes>,
    number: u64,
}

impl NodeRoutes {
    pub(super) fn new(view: View) -> Self {
        NodeRoutes { view, state: Mutex::default(), has_client: Notify::new() }
    }

    pub(super) fn open(self: &Arc<Self>, stream: Stream) -> OpenStream {
        let mut state = lock(&self.state);
        state.opened += 1;
        let number = state.opened;
        state.streams.insert(number, stream);
        self.has_client.notify_one();
        OpenStream { routes: self.clone(), number }
    }

    pub(super) fn on_not_served(&self, service: &'static str) {
        lock(&self.state).not_served.insert(service, Instant::now());
        self.has_client.notify_one();
    }

    /// Returns once there is something to report.
    pub(super) async fn first_complaint(&self) {
        self.has_client.notified().await;
        while self.complaints().is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl Routes for NodeRoutes {
    fn uses(&self, listed: &InstanceRecord) -> bool {
        let mut state = lock(&self.state);
        let which = (listed.instance.service.clone(), listed.instance.id.clone(), listed.modified);
        if !state.unused.contains_key(&which) && state.streams.values().any(|one| one.uses(listed))
        {
            return true;
        }
        state.unused.entry(which).or_insert_with(Instant::now).elapsed() < GRACE_PERIOD
    }

    fn complaints(&self) -> Vec<String> {
        self.view.read(|all| {
            let state = &mut *lock(&self.state);
            if state.polled_at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) {
                state.polled_at = Some(Instant::now());
                state.unused.retain(|(service, id, revision), _| {
                    all.instance(service, id).is_some_and(|listed| listed.modified == *revision)
                });
                let wanted: BTreeSet<_> =
                    state.streams.values().flat_map(Stream::services).collect();
                let left_out = wanted
                    .iter()
                    .filter_map(|name| Stream::skipped_instance_warning(&all.service(name)));
                let rejections = state.streams.values().flat_map(Stream::rejections);
                state.not_served.retain(|_, at| at.elapsed() < NOT_SERVED_RETENTION);
                let not_served = state.not_served.keys().map(|service| not_served(service));
                let now: Vec<_> =
                    not_served.chain(rejections).chain(left_out).take(MAX_ERRORS).collect();
                for new in now.iter().filter(|one| !state.errors.contains(one)) {
                    tracing::warn!("{}", new.escape_debug());
                }
                state.errors = now;
            }
            state.errors.clone()
        })
    }
}

impl OpenStream {
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Stream, &mut Resources) -> T) -> T {
        let State { streams, resources, .. } = &mut *lock(&self.routes.state);
        work(streams.entry(self.number).or_default(), resources)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        lock(&self.routes.state).streams.remove(&self.number);
    }
}

pub(super) fn not_served(service: &str) -> String {
    format!(
        "an xDS client requested {service}, which is not served; use ADS, CDS or EDS with \
         `api_type: GRPC`"
    )
}

/// Longer than Envoy's maximum delay between attempts.
const NOT_SERVED_RETENTION: Duration = Duration::from_secs(60);
const GRACE_PERIOD: Duration = Duration::from_millis(100);
/// At all streams, no more often than this.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_ERRORS: usize = 20;

//! A node as a router. It has let an instance go when its own answers lack it, every client of xDS has
//! accepted that, and a moment has passed: they accept before they act, and clients of DNS and of Consul's
//! API say nothing at all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_api::xds::{Resources, Stream};
use synod_base::Revision;
use synod_registry::{InstanceRecord, Routes, View};

/// Where a node sends others.
pub(super) struct NodeRoutes {
    view: View,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    streams: BTreeMap<u64, Stream>,
    opened: u64,
    resources: Resources,
    /// By service, id and revision of the record: since when no client has it.
    unused: BTreeMap<(String, String, Revision), Instant>,
    complaints: Vec<String>,
    looked_at: Option<Instant>,
}

/// A stream that counts until this is dropped.
pub(super) struct OpenStream {
    routes: Arc<NodeRoutes>,
    number: u64,
}

impl NodeRoutes {
    pub(super) fn new(view: View) -> Self {
        NodeRoutes { view, state: Mutex::default() }
    }

    pub(super) fn open(self: &Arc<Self>) -> OpenStream {
        let mut state = self.state();
        state.opened += 1;
        OpenStream { routes: self.clone(), number: state.opened }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Routes for NodeRoutes {
    fn uses(&self, listed: &InstanceRecord) -> bool {
        let mut state = self.state();
        let which = (listed.instance.service.clone(), listed.instance.id.clone(), listed.modified);
        if !state.unused.contains_key(&which) && state.streams.values().any(|one| one.uses(listed))
        {
            return true;
        }
        state.unused.entry(which).or_insert_with(Instant::now).elapsed() < MOMENT
    }

    fn complaints(&self) -> Vec<String> {
        self.view.read(|all| {
            let state = &mut *self.state();
            if state.looked_at.is_none_or(|at| at.elapsed() >= LOOK) {
                state.looked_at = Some(Instant::now());
                state.unused.retain(|(service, id, revision), _| {
                    all.instance(service, id).is_some_and(|listed| listed.modified == *revision)
                });
                let wanted: BTreeSet<_> =
                    state.streams.values().flat_map(Stream::services).collect();
                let left_out = wanted
                    .iter()
                    .filter_map(|name| Stream::skipped_instance_warning(&all.service(name)));
                let rejections = state.streams.values().flat_map(Stream::rejections);
                let now: Vec<_> = rejections.chain(left_out).take(MOST_COMPLAINTS).collect();
                for new in now.iter().filter(|one| !state.complaints.contains(one)) {
                    tracing::warn!("{}", new.escape_debug());
                }
                state.complaints = now;
            }
            state.complaints.clone()
        })
    }
}

impl OpenStream {
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Stream, &mut Resources) -> T) -> T {
        let State { streams, resources, .. } = &mut *self.routes.state();
        work(streams.entry(self.number).or_default(), resources)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.routes.state().streams.remove(&self.number);
    }
}

const MOMENT: Duration = Duration::from_millis(100);
/// At all streams, no more often than this.
const LOOK: Duration = Duration::from_secs(1);
const MOST_COMPLAINTS: usize = 20;

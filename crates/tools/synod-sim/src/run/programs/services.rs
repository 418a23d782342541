//! Services: instances come, are probed and leave by a drain, while routers send calls to them.
//!
//! A drain that has ended leaves no call with a router whose lease has lasted; every view is the store as it
//! was at some revision; and in the end those that live take calls, and no others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use synod_base::Revision;
use synod_client::{Embedded, Kv};
use synod_registry::{
    Check, CheckResult, Instance, InstanceRecord, Probe, Prober, Registry, Routes, Status,
};
use synod_state::kv::{Event, EventKind};
use tokio::time::sleep;

use super::work::{Shared, note, pause};
use crate::history::{TrueTime, Violation};

/// What was seen of services.
#[derive(Debug, Default)]
pub(in crate::run) struct Observed {
    /// When the drain of each instance had ended, and a revision of afterwards.
    pub(super) drained: BTreeMap<String, (TrueTime, Revision)>,
    /// When the last call of a router to an instance has ended.
    calls: BTreeMap<(String, String), TrueTime>,
    /// Index and ids.
    views: BTreeSet<(Revision, BTreeSet<String>)>,
    /// Instances that stay until the end.
    staying: BTreeSet<String>,
    /// What each program that routes has seen last.
    routable: BTreeMap<u64, BTreeSet<String>>,
}

impl Observed {
    pub(super) fn check(&self, events: &[&Event]) -> Vec<Violation> {
        let mut broken = Vec::new();
        for ((router, id), ended) in &self.calls {
            let Some((drained, revision)) = self.drained.get(id) else { continue };
            if ended > drained && lapse_of(router, events).is_none_or(|at| at > *revision) {
                broken
                    .push(Violation::new("drain", format!("{router} called {id} after its drain")));
            }
        }
        let (mut events, mut stored) = (events.iter().peekable(), BTreeSet::new());
        for (index, ids) in &self.views {
            while let Some(event) = events.next_if(|event| event.kv.mod_revision <= *index) {
                let Some(id) = event.kv.key.strip_prefix(b"synod/services/web/") else { continue };
                let id = String::from_utf8_lossy(id).into_owned();
                match event.kind {
                    EventKind::Put => stored.insert(id),
                    EventKind::Delete => stored.remove(&id),
                };
            }
            if stored != *ids {
                broken.push(Violation::new("view", format!("{ids:?} at {index}, not {stored:?}")));
            }
        }
        for seen in self.routable.values().filter(|seen| **seen != self.staying) {
            let what = format!("in the end {seen:?} take calls, not {:?}", self.staying);
            broken.push(Violation::new("registered", what));
        }
        broken
    }
}

/// When the first note of a router has gone.
fn lapse_of(router: &str, events: &[&Event]) -> Option<Revision> {
    let name = format!("\"{router}\"");
    let first = events.iter().find(|one| String::from_utf8_lossy(&one.kv.value).contains(&name))?;
    let end = events.iter().find(|one| one.kind == EventKind::Delete && one.kv.key == first.kv.key);
    end.map(|end| end.kv.mod_revision)
}

/// One instance stays, and others come and go.
pub(super) async fn serve(kv: &Embedded, observations: &Shared, random: &mut Rng, number: u64) {
    let (registry, mut staying) = (Registry::new(kv), None);
    for id in (0..).map(|at| format!("{number}-{at}")).take_while(|_| !note(observations).stop) {
        let plain = Instance::new("web", "somewhere:1").expect("an address");
        let check = Check::new("port", Probe::Tcp { address: plain.address() });
        let checks = vec![Check { interval_ms: 500, ..check }];
        let announced = registry.announce(&Instance { id: id.clone(), checks, ..plain }, 3).await;
        pause(random, 2_000).await;
        let Ok(announcement) = announced else { continue };
        if staying.is_none() {
            staying = Some((id, announcement));
        } else if announcement.leave(Duration::from_secs(5)).await.is_ok() {
            let at = note(observations).now;
            if let Ok((header, _)) = kv.get("any").await {
                note(observations).services.drained.insert(id, (at, header.revision));
            }
        }
    }
    note(observations).services.staying.extend(staying.as_ref().map(|(id, _)| id.clone()));
    std::future::pending().await
}

/// Sends calls, and takes its turn at probing.
pub(super) async fn route(kv: &Embedded, observations: &Shared, random: &mut Rng, number: u64) {
    let registry = Registry::new(kv);
    for name in (0..).map(|at| format!("router-{number}-{at}")) {
        pause(random, 500).await;
        let Ok(router) = registry.router(Some("web"), &name).await else { continue };
        let Ok(view) = registry.view().await else { continue };
        let (open, prober) = (OpenCalls::default(), FlakyProber(observations.clone()));
        let calling = async {
            loop {
                let service = view.read(|all| all.service("web"));
                let ids: BTreeSet<_> =
                    service.routable().map(|one| one.instance.id.clone()).collect();
                open.0.lock().expect("nobody panics").clone_from(&ids);
                pause(random, 600).await;
                let observations = &mut *note(observations);
                let observed = &mut observations.services;
                observed.views.insert((service.index, service.instances.keys().cloned().collect()));
                observed
                    .calls
                    .extend(ids.iter().map(|id| ((name.clone(), id.clone()), observations.now)));
                if observations.stop && !observations.is_over {
                    observed.routable.insert(number, ids);
                }
            }
        };
        tokio::select! {
            biased;
            () = router.run(&view, &open, calling) => {}
            _ = registry.check(&view, prober) => {}
        }
    }
}

#[derive(Default)]
struct OpenCalls(Mutex<BTreeSet<String>>);

impl Routes for OpenCalls {
    fn uses(&self, listed: &InstanceRecord) -> bool {
        self.0.lock().expect("nobody panics").contains(&listed.instance.id)
    }
}

/// Fails all probes in every fifth second, except at the end of the run.
struct FlakyProber(Shared);

impl Prober for FlakyProber {
    async fn probe(&self, _: &Probe) -> CheckResult {
        sleep(Duration::from_millis(20)).await;
        let observations = note(&self.0);
        let fails = Duration::from_nanos(observations.now).as_secs() % 5 == 4 && !observations.stop;
        CheckResult::new(if fails { Status::Critical } else { Status::Passing }, "")
    }
}

//! A continuous backup during the faults, in about a quarter of the seeds.
//!
//! The hosts ship their logs (`agent.rs`) to a faulty location (`location.rs`), and `moments.rs` records what
//! was true at each cut. At the end, `cuts.rs` replays all cuts, and `restored.rs` starts a cluster on one.
//!
//! - `cut-progress`: no moment after the clients' end can be restored.

mod agent;
mod cuts;
mod location;
mod moments;
mod restored;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fastrand::Rng;
use synod_base::{NodeId, lock};
use synod_client::NodeHandle;
use synod_recovery::Pace;
use synod_tables::Router;
use tokio::task::JoinSet;

use super::checker::Shared;
use super::{Site, WORK_AFTER_HEALING};
use crate::host::Host;
use crate::run::{Kind, Run};
use crate::world::World;
use agent::{Agent, Turn};
use location::Location;
use moments::Moments;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "replayed_cuts compared_stores compared_partitions \
    superseded_shippers lost_upload_replies";

pub(super) struct Recovery {
    location: Location,
    moments: Arc<Mutex<Moments>>,
    pace: Pace,
    turns: [Turn; 2],
}

impl Recovery {
    /// The modulus is independent of the other choices that a seed makes.
    pub fn is_in(seed: u64) -> bool {
        [3, 6, 9].contains(&(seed % 11))
    }

    pub fn new(checker: &Shared, rng: &mut Rng) -> Self {
        let pace = Pace {
            cut_interval: Duration::from_millis([200, 500, 1_500][rng.usize(..3)]),
            file_bytes: [2_000, 1 << 20][rng.usize(..2)],
            min_log_bytes: [20_000, u64::MAX][rng.usize(..2)],
        };
        let (location, moments) = (Location::new(checker.clone(), rng.fork()), rng.fork());
        let moments = Arc::new(Mutex::new(Moments::new(moments)));
        Recovery { location, moments, pace, turns: Default::default() }
    }

    /// Starts the agent of a running host.
    pub fn start(
        &self,
        tasks: &mut JoinSet<()>,
        (host, node, router): (&Host, &NodeHandle, &Router),
        checker: &Shared,
        rng: &mut Rng,
    ) {
        let agent = Agent {
            id: host.id,
            node: node.clone(),
            router: router.clone(),
            engine: host.engine.clone(),
            checker: checker.clone(),
            location: self.location.clone(),
            moments: self.moments.clone(),
            pace: self.pace,
            turns: self.turns.clone(),
        };
        agent.start(tasks, rng);
    }

    pub fn tick(&self, world: &World) {
        lock(&self.moments).note_commits(world);
    }

    /// Call it before the hosts' programs run.
    pub fn set_time(&self, world: &World) {
        lock(&self.moments).now = world.now;
    }

    /// Call it after the hosts' programs have run, and before their requests reach the nodes.
    pub fn record_moments(
        &self,
        world: &World,
        sites: &mut BTreeMap<NodeId, Site>,
        runtime: &tokio::runtime::Handle,
    ) {
        let mut moments = lock(&self.moments);
        for time_ms in std::mem::take(&mut moments.new) {
            for (group, host) in moments.look_at_logs(time_ms, world) {
                let Some(site) = sites.get_mut(&host) else { continue };
                let from = (host, site.node.clone());
                let record = moments::record_replica(self.moments.clone(), time_ms, from, group);
                site.tasks.spawn_on(record, runtime);
            }
        }
    }
}

impl Run {
    /// Whether a moment after the clients' end has been announced, or the run has no continuous backup.
    pub(super) fn has_backup_caught_up(&self) -> bool {
        let end_ms = moments::time_ms(self.heal_at + WORK_AFTER_HEALING);
        let has_it = |recovery: &Recovery| lock(&recovery.moments).announced.last() > Some(&end_ms);
        self.tables.recovery.as_ref().is_none_or(has_it)
    }

    pub(super) fn check_recovery(&mut self) {
        let has_caught_up = self.has_backup_caught_up();
        let Some(Recovery { location, moments, .. }) = self.tables.recovery.take() else {
            return;
        };
        let (files, mut moments) = (lock(&location.files), lock(&moments));
        let mut checker = self.tables.checker.open();
        checker.require(has_caught_up, "cut-progress", || {
            let (last, newest) =
                (files.listing("").logs().last().copied(), moments.announced.last());
            format!("the last file is {last:?}, and the newest moment {newest:?}")
        });
        let mut plans = cuts::check_all(&files, &moments, &mut checker, &mut self.rng);
        drop(checker);
        plans.retain(|plan| moments.all[&plan.cut().time_ms].history.is_some());
        // The cuts after healing are the more numerous, and the less interesting.
        let healed_ms = moments::time_ms(self.heal_at);
        if plans.iter().any(|plan| plan.cut().time_ms < healed_ms) {
            plans.retain(|plan| plan.cut().time_ms < healed_ms);
        }
        // The other site of a linked cluster cannot go back with it.
        if let Some(plan) = self.rng.choice(plans).filter(|_| self.kind != Kind::RedisSites)
            && let Some(moment) = moments.all.remove(&plan.cut().time_ms)
            && let Some(history) = moment.history
        {
            self.check_restored(&files, &plan, history);
        }
    }
}

//! Starts a second cluster on a cut, and runs the workload's last checks there.
//!
//! Its checker is a copy from the cut's moment. To that, the restore looks like a power failure of all hosts
//! and clients: what was acknowledged must be there, what was under way is whole or absent, and anything
//! later is unknown data. The steps of the restore follow `synod-server/src/backup/archive_restore.rs`.

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::ControlFlow;

use synod_base::Revision;
use synod_base::disk::Crash;
use synod_groups::{ReplicaRestore, first_id_at};
use synod_node::Member;
use synod_recovery::{Plan, catalog_records, write_catalog};
use synod_request::groups::PartitionKind;
use synod_state::kv::{FrozenKv, KvImport};
use synod_storage::engine::{Engine, Space};
use synod_tables::{Capture, RestoredCatalog};

use super::super::checker::TableChecker;
use super::super::{SETTLING, WORK_AFTER_HEALING, topics};
use super::cuts::{open_storage, replay_plan};
use super::location::Files;
use crate::history::{TrueTime, Violation};
use crate::host::{Host, members, wall_clock};
use crate::run::{Kind, Run};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

impl Run {
    /// The new cluster has its own number of hosts, and no faults.
    pub(super) fn check_restored(&mut self, files: &Files, plan: &Plan, history: TableChecker) {
        // The lowest bit of a seed chooses the protocol, and whether there are feeds.
        let seed = self.rng.u64(..1 << 32) << 1 | self.seed & 1;
        let (mut run, now) = (Run::new(self.kind, self.consensus, seed), self.world.now);
        // Kafka's clients and the continuous backup start only at time 0.
        (run.world.now, run.tables.advanced_to) = (now, now);
        (run.heal_at, run.stop_at) = (now.saturating_sub(WORK_AFTER_HEALING), now + SETTLING);
        *run.tables.checker.open() = history.after_restore(&self.tables.checker.open());
        let named = |member: Member| Member { name: format!("n{}", member.id.0), ..member };
        let members = Vec::from_iter(members(run.world.hosts.len() as u64).into_iter().map(named));
        let restore = |host| restore_host(host, files, plan, &members, now);
        let violations = match run.world.hosts.values_mut().try_for_each(restore) {
            Err(error) => vec![Violation::new("cut-replay", error.to_string())],
            Ok(()) => {
                if run.kind == Kind::Topics {
                    let client = topics::check_restored(run.tables.checker.clone(), run.rng.fork());
                    run.tables.clients.spawn_on(client, run.tables.runtime.handle());
                }
                run.start();
                let report = run.settle();
                self.world.record_trace(b"restored", report.trace.into());
                self.tables.checker.open().count("restored_clusters");
                report.violations
            }
        };
        for Violation { promise, what } in violations {
            let what = format!("after a restore of {}: {what}", plan.cut());
            self.world.violations.push(Violation { promise, what });
        }
    }
}

fn restore_host(
    host: &mut Host,
    files: &Files,
    plan: &Plan,
    members: &[Member],
    now: TrueTime,
) -> Result<()> {
    let replay = replay_plan(files, plan, open_storage(&host.engine, &host.disk)?)?;
    let positions = BTreeMap::from_iter(replay.partitions.stored());
    drop(replay);
    let storage = open_storage(&host.engine, &host.disk)?;
    let first_id = first_id_at(wall_clock(members[0].id, now).as_secs());
    let Capture { catalog, protocols, .. } =
        Capture::of_catalog(0, catalog_records(&host.engine)?)?;
    ReplicaRestore::forget_records(&host.engine)?;
    import_store_anew(&host.engine, Revision(first_id.try_into()?))?;
    let catalog = RestoredCatalog::new(catalog, protocols, members);
    let position_of = |group| positions.get(&group).copied();
    let placed = write_catalog(&storage.engine, host.id, &catalog, position_of)?;
    let restore = ReplicaRestore { storage, node: host.id, first_id };
    for group in positions.keys() {
        match placed.contains_key(group) {
            true => restore.adopt(*group)?,
            false => restore.abandon(*group)?,
        }
    }
    // The replicas are completed after the node's first start.
    host.start(now)?;
    host.crash(Crash::KeepEverything, &mut fastrand::Rng::with_seed(0));
    for group in placed.into_values() {
        match group.kind {
            PartitionKind::FILE_CHUNKS => restore.finish_chunks(group, 0)?,
            _ => restore.finish(group)?,
        }
    }
    Ok(host.engine.persist()?)
}

/// Keeps only the keys and leases of the old cluster, and raises the revision.
fn import_store_anew(engine: &dyn Engine, revision: Revision) -> Result<()> {
    let (store, mut leases, mut events) = (FrozenKv::open(engine)?, Vec::new(), Vec::new());
    store.leases(&mut |id, ttl_seconds| {
        leases.push((id, ttl_seconds));
        ControlFlow::Continue(())
    })?;
    store.events(&mut |sub, event| {
        events.push((sub, event));
        ControlFlow::Continue(())
    })?;
    let of_store = Space::ALL.into_iter().filter(|space| *space != Space::Data);
    of_store.into_iter().try_for_each(|space| engine.clear(space))?;
    let mut import = KvImport::begin(engine)?;
    leases.into_iter().try_for_each(|(id, ttl_seconds)| import.lease(id, ttl_seconds))?;
    events.iter().try_for_each(|(sub, event)| import.event(*sub, event))?;
    Ok(import.finish(revision).map(drop)?)
}

//! Replaces a site's files by an older copy, after which it reuses change numbers.
//!
//! `site-rollback`: its links are not refused, or its new writes reach a peer or count as acknowledged.

use super::convergence::{eventually, wait_until_idle};
use super::oracle::{Command, KEYS, Operation, Type};
use super::world::{Shared, World};

/// The sites must be idle and empty. They cannot converge afterwards.
pub async fn check(shared: &Shared) {
    let index = shared.lock().random_site();
    let backup = shared.lock().sites[index].backup();
    let last_common_number = shared.lock().sites[index].committed.last_number;
    if write(&mut shared.lock(), index) == 0 {
        return;
    }
    wait_until_idle(shared).await;
    let (peers, before) = {
        let mut world = shared.lock();
        let is_peer =
            |other: &usize| world.sites[index].model.peer(&world.sites[*other].name).is_some();
        let peers = Vec::from_iter((0..world.sites.len()).filter(is_peer));
        let before = world.read_all(index);
        let (site, oracle) = world.stop_leader(index);
        site.roll_back(oracle, backup);
        oracle.count("rollbacks");
        write(&mut world, index);
        (peers, before)
    };
    let unrefused = |world: &mut World| {
        let peer = peers.iter().find(|peer| !world.refused.contains(&(index, **peer)))?;
        Some(format!("site{index} still replicates to site{peer}"))
    };
    eventually(shared, "site-rollback", unrefused).await;
    shared.pause(3_000).await;
    let mut world = shared.lock();
    for peer in peers {
        let after = world.read_all(peer);
        world
            .oracle
            .require(after == before, "site-rollback", || format!("{before:?} became {after:?}"));
    }
    let (site, oracle) = world.site(index);
    let progress = site.progress(oracle, 0);
    let holds = progress.acknowledged.values().all(|number| *number <= last_common_number);
    oracle.require(holds, "site-rollback", || {
        format!("reused numbers are acknowledged: {progress:?}")
    });
}

/// Increments some keys, and returns how many.
fn write(world: &mut World, index: usize) -> usize {
    let (wanted, oracle, model) =
        (world.rng.usize(1..=4), &world.oracle, &world.sites[index].model);
    let keys = (0..KEYS.len()).filter(|key| oracle.has_room(*key) && model.is_certain(*key));
    let keys = Vec::from_iter(keys.take(wanted));
    for key in &keys {
        let increment = Operation::Increment(world.rng.i64(1..1 << 32));
        world.execute(index, *key, Command::Write(Type::String, 0, increment));
    }
    keys.len()
}

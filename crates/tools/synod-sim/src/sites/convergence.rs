//! The checks after healing.
//!
//! - `site-idle`: change numbers keep growing, or a token or acknowledgement never arrives.
//! - `site-diverged`: idle sites with the same time show different keys.
//! - `site-expiry`: a key that always had a deadline outlives all deadlines.
//! - `site-garbage`: elements remain after everything was deleted, except for the tombstones of writes that
//!   their own site lost in a restore before any version vector covered them, and of the increments and
//!   scores that a site wrote before its restore.

use std::time::Duration;

use synod_resp::Reply;
use tokio::time::sleep;

use super::oracle::{ABSENT, Command, KEYS};
use super::workload::{EXPIRING_KEY, MAX_TTL_MS};
use super::world::{HOUR_MS, Shared, World};

pub async fn check(shared: &Shared) {
    wait_until_idle(shared).await;
    // Sites hide the same keys only if their clocks agree.
    advance_clocks(&mut shared.lock(), 20_000);
    wait_until_idle(shared).await;
    compare_sites(&mut shared.lock());
    advance_clocks(&mut shared.lock(), MAX_TTL_MS + 100 * HOUR_MS);
    wait_until_idle(shared).await;
    delete_everything(&mut shared.lock());
    wait_until_idle(shared).await;
    eventually(shared, "site-garbage", garbage).await;
    compare_sites(&mut shared.lock());
}

/// Waits until every site has the token of every other, and all changes are acknowledged.
pub async fn wait_until_idle(shared: &Shared) {
    eventually(shared, "site-idle", lag).await;
}

/// Waits until `problem` finds none.
pub async fn eventually(
    shared: &Shared,
    promise: &'static str,
    problem: impl Fn(&mut World) -> Option<String>,
) {
    for attempt in 0.. {
        sleep(POLL_INTERVAL).await;
        let mut world = shared.lock();
        let Some(problem) = problem(&mut world) else { return };
        world.oracle.require(attempt < MAX_POLLS, promise, || problem);
    }
}

/// Sets all clocks to the same time, ahead of the fastest.
fn advance_clocks(world: &mut World, step_ms: u64) {
    let fastest_ms = *world.clock_origins_ms.iter().max().expect("there are sites");
    world.clock_origins_ms.fill(fastest_ms + step_ms);
}

fn lag(world: &mut World) -> Option<String> {
    for index in 0..world.sites.len() {
        let (site, oracle) = world.site(index);
        site.run_timers(oracle);
        let own = site.progress(oracle, 0);
        if own.acknowledged.values().any(|number| *number < own.last_number) {
            return Some(format!("changes are not acknowledged: {own:?}"));
        }
        for other in 0..world.sites.len() {
            let (site, oracle) = world.site(other);
            let theirs = site.progress(oracle, own.site);
            if theirs.seen < own.last_number {
                return Some(format!("{theirs:?} lacks the token of {own:?}"));
            }
        }
    }
    None
}

/// Returns the keys of the first site.
fn compare_sites(world: &mut World) -> Vec<String> {
    for other in Vec::from_iter(world.sites.iter().map(|site| site.model.clone())) {
        world.sites.iter_mut().for_each(|site| site.model.on_converged(&other));
    }
    let first = world.read_all(0);
    for index in 0..world.sites.len() {
        let keys = if index == 0 { first.clone() } else { world.read_all(index) };
        let (site, oracle) = world.site(index);
        oracle.require(keys == first, "site-diverged", || format!("{first:?} and {keys:?}"));
        let count =
            KEYS.iter().zip(&keys).filter(|(key, shown)| key.0 == 0 && *shown != ABSENT).count();
        let listed = site.execute_text(oracle, 0, "DBSIZE");
        oracle.require(listed == [Reply::Int(count as i64)], "site-diverged", || {
            format!("DBSIZE gives {listed:?} for {keys:?}")
        });
    }
    first
}

fn delete_everything(world: &mut World) {
    let left = &compare_sites(world)[EXPIRING_KEY];
    world.oracle.require(left == ABSENT, "site-expiry", || format!("`{left}` remains"));
    for key in 0..KEYS.len() {
        let site = world.random_site();
        world.execute(site, key, Command::Delete);
    }
}

fn garbage(world: &mut World) -> Option<String> {
    let ids = Vec::from_iter(world.sites.iter().map(|site| site.model.id));
    (0..world.sites.len()).find_map(|index| {
        let (site, oracle) = world.site(index);
        let status = site.status(oracle);
        let writers = oracle.writers().into_iter();
        let vector = writers.map(|writer| (writer, site.progress(oracle, writer).seen)).collect();
        let allowed = oracle.uncovered_rows(&site.model, &vector) + oracle.open_rows(&ids);
        (status.elements != status.tombstones || status.tombstones > allowed)
            .then(|| format!("{status:?}"))
    })
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_POLLS: u32 = 200;

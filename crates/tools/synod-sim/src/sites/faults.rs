//! The faults of the sites workload: cuts, lossy links, changes of leader, and clocks that jump.

use fastrand::Rng;

use super::world::{HOUR_MS, Shared, TICK_MS, pick};

/// Runs until it is dropped. Each seed has its own subset of the faults.
pub async fn inject(shared: Shared, mut rng: Rng) {
    shared.lock().fault_percent = pick(&mut rng, &[0, 3, 15]);
    let (has_cuts, has_elections, has_jumps) = (rng.u32(..4) > 0, rng.u32(..4) > 0, rng.bool());
    loop {
        shared.pause(MAX_PAUSE_MS).await;
        let mut world = shared.lock();
        let (site, other, sites) = (world.random_site(), world.random_site(), world.sites.len());
        match rng.u32(..10) {
            0 if has_cuts => world.cuts.extend([(site, other)]),
            1 if has_cuts => world.cuts.extend([(site, other), (other, site)]),
            2 if has_cuts => world.cuts.extend((0..sites).flat_map(|to| [(site, to), (to, site)])),
            3 | 4 => world.cuts.clear(),
            5..=7 if has_elections => {
                let (site, oracle) = world.stop_leader(site);
                site.change_leader(oracle);
            }
            8 if has_jumps => {
                let step_ms = pick(&mut rng, &[3 * TICK_MS, 500, 60_000, HOUR_MS]);
                let origin_ms = &mut world.clock_origins_ms[site];
                *origin_ms = if rng.bool() { *origin_ms + step_ms } else { *origin_ms - step_ms };
                // After a step back, hidden keys reappear only at the end of a turn.
                let (site, oracle) = world.site(site);
                site.run_timers(oracle);
                oracle.count("clock_jumps");
            }
            _ => {}
        }
    }
}

const MAX_PAUSE_MS: u64 = 400;

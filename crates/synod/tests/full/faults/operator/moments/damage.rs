//! One file of a continuous backup is damaged or removed. A restore is exact, or it names the file and the
//! last reachable time, which then restores. `backups verify` agrees.

use std::path::Path;

use synod_client::system_time_ms;
use synod_testkit::{TIMEOUT, wait_for};

use super::{check_moment, configure, new_nodes, restore, start_basic};
use crate::faults::cluster::copy;
use crate::faults::file_damage::{DAMAGES, Damage};
use crate::faults::trial::Trial;
use crate::recovery::location::time_after;

#[test]
fn files() {
    let mut trial = Trial::new();
    let (directory, extension) = trial.choose(&[("log", "log"), ("bases", "base"), ("", "backup")]);
    // With this window, every second backup becomes a base.
    let (mut cluster, mut location) = configure(&mut trial, 1, "9s");
    cluster.add_flags(&["--backup-every=5s", "--backup-keep=1"]);
    start_basic(&mut cluster);
    let prepared_ms = system_time_ms();
    cluster.under_load(|_, _| {
        let has_bases = || (location.files("bases", "base").len() >= 2).then_some(());
        wait_for("two bases", 2 * TIMEOUT, has_bases);
        location.wait_for_moment(location.wait_for_moment(system_time_ms()) + 1);
    });
    cluster.stop();
    cluster.nodes = new_nodes(&cluster, "r", 1);
    let (last_ms, intact) = (*location.ranges().last().unwrap().end(), cluster.path("intact"));
    copy(&location.directory(), &intact);
    let (bases, mut candidates) =
        (location.files("bases", "base"), location.files(directory, extension));
    if extension == "backup" {
        let is_used = |path: &Path| bases.iter().any(|base| stem(base).ends_with(stem(path)));
        candidates.retain(|path| is_used(path));
    }
    for damage in DAMAGES {
        trial.check(&format!("{damage:?} of a continuous backup's *.{extension}"), |random| {
            cluster.kill();
            copy(&intact, &location.directory());
            // The newest files matter for the last moment.
            let index =
                candidates.len() - 1 - random.usize(..candidates.len().min(4)) * random.usize(..2);
            let (file, other) = (&candidates[index], &candidates[usize::from(index == 0)]);
            location.wrapper = damage.apply(&location.directory(), file, other, random);
            cluster.nodes[0].wrapper = location.wrapper.clone();
            let (verified, restored) =
                (location.run("verify"), restore(&cluster, &location, last_ms));
            println!("verify: {verified:?}");
            // The names of the other files have only the chain and the sequence number of a missing one.
            let name = match (damage, extension) {
                (Damage::Removal, "log") => &stem(file)[..46],
                (Damage::Removal, "base") => &stem(file)[..33],
                _ => stem(file),
            };
            // The log alone cannot show that its newest file is gone, but a later backup can.
            let is_newest_gone =
                damage == Damage::Removal && extension == "log" && index == candidates.len() - 1;
            let restored = match restored {
                Err(error) if is_newest_gone && error.contains("is newer than the last cut") => {
                    let cut_ms = time_after("the cut with --at ", &error);
                    restore(&cluster, &location, cut_ms)
                        .inspect(|moment_ms| assert_eq!(*moment_ms, cut_ms))
                }
                other => other,
            };
            match &verified {
                Err(error) => assert!(error.contains(name), "{name} is not named: {error}"),
                Ok(_) => assert!(damage == Damage::Removal && restored.is_ok(), "{restored:?}"),
            }
            let moment_ms = match restored {
                Ok(moment_ms) => {
                    assert!(moment_ms == last_ms || is_newest_gone);
                    moment_ms
                }
                Err(error) => {
                    assert!(error.contains(name), "{name} is not named: {error}");
                    if error.contains("no earlier time can be restored") {
                        return;
                    }
                    let reachable_ms =
                        time_after("the last reachable time before that is ", &error);
                    assert_eq!(restore(&cluster, &location, reachable_ms), Ok(reachable_ms));
                    reachable_ms
                }
            };
            cluster.nodes[0].wrapper.clear();
            // Before that, the workloads have no tables to read.
            if moment_ms > prepared_ms {
                check_moment(&mut cluster, moment_ms);
            }
        });
    }
}

fn stem(path: &Path) -> &str {
    path.file_stem().unwrap().to_str().unwrap()
}

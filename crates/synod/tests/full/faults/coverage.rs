//! Checks of the search itself. `file_damage.rs` checks that every kind of file has its trials.

mod commands;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;

use synod_testkit::cluster::wrapped;
use synod_testkit::fixture;

use super::backups;
use super::cluster::Cluster;
use super::disk::Disk;
use super::file_damage::files;
use super::power_loss::{WRITES_UNTIL_BYPASS, bypassing_client};
use super::trial::Trial;
use super::unsynced::Loss;
use crate::workloads::Kind;

#[test]
fn every_feature_has_a_workload() {
    let page = fs::read_to_string(fixture("../../../ARCHITECTURE.md")).unwrap();
    let section = page.split("\n## ").find(|own| own.starts_with("Features and layers")).unwrap();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| [")?.split(']').next());
    let covered = Kind::all().into_iter().map(|kind| kind.feature).chain([backups::FEATURE]);
    assert_eq!(std::collections::BTreeSet::from_iter(rows), covered.collect());
}

#[test]
fn a_power_loss_undoes_exactly_what_was_not_synced() {
    let script = "put() { printf $2 | dd of=$1 conv=notrunc status=none; }
        put kept old; put moved m; put removed r; put empty e; sync kept moved removed .
        put kept newer; mv moved renamed; rm removed; put unlisted u; sync unlisted";
    for (loss, expected) in [
        (Loss::All, "empty= kept=old moved=m removed=r"),
        (Loss::Contents, "empty= kept=old renamed=m unlisted=u"),
        (Loss::Entries, "empty=e kept=newer moved=m removed=r"),
    ] {
        let cluster = Cluster::new(1, &[]);
        let volume = &cluster.path("volume");
        fs::create_dir(volume).unwrap();
        let disk = Disk::new(volume);
        let mut shell = wrapped(&disk.wrapper(), Command::new("sh"));
        assert!(shell.args(["-ec", script]).current_dir(volume).status().unwrap().success());
        disk.lose_power(loss, &mut Trial::new().random);
        let found = files(volume).into_iter().map(|file| {
            format!("{}={}", file.display(), fs::read_to_string(volume.join(&file)).unwrap())
        });
        assert_eq!(Vec::from_iter(found).join(" "), expected, "{loss:?}");
    }
}

/// The first round has no planted bug.
#[test]
fn planted_missing_syncs_are_found() {
    let patterns =
        ["none", "*.wal", "*/wal", "*/tables/*", "*/tables", "*/segments/*", "*/segments"];
    for pattern in patterns {
        let mut cluster = Cluster::new(1, &[]);
        let disk = Disk::of(&mut cluster.nodes[0]);
        disk.skip_syncs(pattern);
        cluster.start();
        cluster.add_clients(&["etcd", "files"].map(Kind::named));
        cluster.write(5);
        // A restart would write a small amount to the segments again, from the log.
        if pattern.contains("segments") || pattern == "none" {
            let mut client = bypassing_client(&cluster, Kind::named("files"));
            client.require_writes(WRITES_UNTIL_BYPASS);
            cluster.clients.push(client);
        }
        cluster.stop();
        disk.lose_power(Loss::All, &mut Trial::new().random);
        let survives = catch_unwind(AssertUnwindSafe(|| {
            cluster.start();
            (0..3).any(|_| cluster.unavailable(0).is_empty())
        }));
        assert_eq!(survives.unwrap_or(false), pattern == "none", "without the syncs of {pattern}");
    }
}

//! `backups restore` of one part, with and without `--replace`.
//!
//! Each write of the application stays: under the name, or in what `--replace` has kept. Only `--replace` of
//! keys may overwrite one. A table, topic or directory has all of the backup or none of it, and the exit
//! code 0 means all. Nothing stays of a restore that was killed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;

use super::application::{Application, Habit};
use super::part::{Items, NEW, OLD, Part, key};
use super::run::{Fault, LOCATION, run, start_cluster};
use crate::faults::trial::Trial;
use crate::workloads::{Address, Failure, eventually};

const SOURCE: &str = "saved";

#[test]
fn table() {
    restore(Trial::new(), Part::Table);
}

#[test]
fn topic() {
    restore(Trial::new(), Part::Topic);
}

#[test]
fn directory() {
    restore(Trial::new(), Part::Directory);
}

#[test]
fn keys() {
    let mut trial = Trial::new();
    let part = trial.choose(&[Part::Redis, Part::Etcd, Part::Consul]);
    restore(trial, part);
}

#[test]
fn queue() {
    restore(Trial::new(), Part::Queue);
}

fn restore(mut trial: Trial, part: Part) {
    let mut cluster = start_cluster(trial.choose(&[1, 3]));
    let (at, location) = (cluster.nodes[0].address.clone(), cluster.path(LOCATION));
    let application_at = cluster.nodes.last().unwrap().address.clone();
    part.fill(&at, SOURCE, &cluster.path(""));
    eventually("a backup", || at.try_cli(&format!("backups create {}", location.display())));
    part.lose(&at, SOURCE);
    let last = trial.choose(&[Fault::None, Fault::EmptyLocation, Fault::FullStore]);
    // The first round measures the command. The draft of the second expires during the others.
    let mut faults = [Fault::None, Fault::Interruption, Fault::Repetition, Fault::Restart, last];
    trial.random.shuffle(&mut faults[2..]);
    let mut usual_time = Duration::ZERO;
    cluster.under_load(|cluster, _| {
        for (round, fault) in faults.into_iter().enumerate() {
            let name = if round == 0 { SOURCE.into() } else { format!("copy{round}") };
            let flags = part.flags(&at, SOURCE, &name);
            let command = format!("backups restore {} {flags}", location.display());
            let replacing = format!("{command} --replace");
            let mut replaces = round > 0 && trial.random.bool();
            let habit = match round > 0 && (replaces || trial.random.bool()) {
                true => Habit::CreatesAfter(usual_time.mul_f64(trial.random.f64())),
                false => Habit::Waits,
            };
            let application = Application::start(part, &application_at, &name, habit);
            let first = if replaces { &replacing } else { &command };
            let has_succeeded = run(&mut trial, cluster, first, fault, &mut usual_time);
            let mut written = application.stop();
            println!("{habit:?}: {} writes", written.len());

            let read = || eventually("the restored data", || part.read(&at, &name));
            let mut items = read();
            if !replaces {
                require_writes(&written, &[&items]);
            }
            let mut is_complete = check_old_values(part, &items);
            assert!(is_complete || !has_succeeded, "the exit code is 0, but data is missing");
            if !is_complete {
                replaces |= part.is_exchanged();
                let again = if part.is_exchanged() { &replacing } else { &command };
                eventually("a repetition", || at.try_cli(again));
                items = read();
                is_complete = check_old_values(part, &items);
            }
            assert!(is_complete, "the repetition has exited with 0, but data is missing");
            if part == Part::Directory {
                let drafts =
                    eventually("the drafts", || at.get(&format!("files/.synod-restore.{name}/")));
                assert!(
                    drafts["files"] == json!([]) && drafts["directories"] == json!([]),
                    "{drafts}"
                );
            }
            let kept = if part.is_exchanged() { part.read_kept(&at, &name) } else { Vec::new() };
            assert!(replaces || kept.is_empty(), "something is kept that was not replaced");
            for items in &kept {
                check_old_values(part, items);
            }
            if replaces && !part.is_exchanged() && part != Part::Queue {
                written.retain(|written| *written >= key(part.old_count()));
            }
            require_writes(&written, &Vec::from_iter(kept.iter().chain([&items])));
        }
    });
    eventually("the removal of all drafts", || check_no_drafts(&at));
    cluster.write(1);
    cluster.verify(0);
}

/// Each of these keys must have the application's value, as its last one, in one of the places.
pub fn require_writes(written: &BTreeSet<String>, places: &[&Items]) {
    let places =
        Vec::from_iter(places.iter().map(|items| BTreeMap::from_iter(items.iter().cloned())));
    for key in written {
        let values = Vec::from_iter(places.iter().filter_map(|items| items.get(key)));
        assert!(
            values.iter().any(|value| *value == NEW),
            "an acknowledged write is lost: {key} is {values:?}"
        );
    }
}

/// Returns whether all of the backup is there. What is exchanged must otherwise have none of it.
fn check_old_values(part: Part, items: &Items) -> bool {
    let old = Vec::from_iter(items.iter().filter(|(_, value)| value == OLD).map(|(key, _)| key));
    let mut present = BTreeSet::from_iter(old.iter().copied());
    assert_eq!(present.len(), old.len(), "something was restored twice");
    // Records and tasks are never overwritten.
    if !matches!(part, Part::Topic | Part::Queue) {
        present.extend(items.iter().map(|(key, _)| key));
    }
    let missing = (0..part.old_count()).filter(|number| !present.contains(&key(*number))).count();
    let is_partial = !old.is_empty() && missing > 0;
    assert!(
        !(is_partial && part.is_exchanged()),
        "a part of a restore is visible: it lacks {missing}"
    );
    missing == 0
}

fn check_no_drafts(at: &Address) -> Result<(), Failure> {
    let catalog = at.try_cli("get synod/tables/ --prefix --keys-only")?;
    if catalog.contains('~') { Err(Failure::unknown(catalog)) } else { Ok(()) }
}

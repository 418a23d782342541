//! `delete`, `delete --purge`, `undelete` and `undelete --replace` of a table or topic, which its application
//! creates again whenever it is missing.
//!
//! Each write stays under the name or among the deleted ones, until exactly that one is purged. The exit
//! code 0 means that the command has had its effect.

use std::time::Duration;

use super::application::{Application, Habit};
use super::part::{Items, Part};
use super::restores::require_writes;
use super::run::{Fault, run, start_cluster};
use crate::faults::trial::Trial;
use crate::workloads::eventually;

#[test]
fn commands() {
    let mut trial = Trial::new();
    let part = trial.choose(&[Part::Table, Part::Topic]);
    let mut cluster = start_cluster(trial.choose(&[1, 3]));
    let (at, noun) = (cluster.nodes[0].address.clone(), part.noun());
    let application_at = cluster.nodes.last().unwrap().address.clone();
    let mut faults = [Fault::None, Fault::Interruption, Fault::Repetition, Fault::Restart];
    trial.random.shuffle(&mut faults[1..]);
    let mut times = [Duration::ZERO; 3];
    cluster.under_load(|cluster, _| {
        for (round, fault) in faults.into_iter().enumerate() {
            let name = &format!("name{round}");
            let read = || eventually("the current one", || part.read(&at, name));
            let has_first = |items: &Items| items.iter().any(|(key, _)| key == "first");
            eventually("the first write", || {
                part.create(&at, name).and(part.write(&at, name, "first"))
            });
            let creates = trial.random.bool();
            let application = creates.then(|| {
                Application::start(part, &application_at, name, Habit::CreatesAfter(Duration::ZERO))
            });

            let delete = format!("{noun} delete {name}");
            let has_succeeded = run(&mut trial, cluster, &delete, fault, &mut times[0]);
            assert!(!(has_succeeded && part.deleted(&at, name).is_empty()), "it is not kept");
            let id = eventually("the deletion", || match part.deleted(&at, name).first() {
                Some(id) => Ok(*id),
                None => at.try_cli(&delete).map(|_| part.deleted(&at, name)[0]),
            });
            let replace = if creates && trial.random.u32(..4) > 0 { " --replace" } else { "" };
            let undelete = format!("{noun} undelete {name} --id {id}{replace}");
            let has_succeeded = run(&mut trial, cluster, &undelete, fault, &mut times[1]);
            let mut written = application.map(Application::stop).unwrap_or_default();
            written.insert("first".into());
            let current = read();
            assert!(
                has_first(&current) || !has_succeeded,
                "the exit code is 0, but it is not back"
            );
            let kept = part.read_kept(&at, name);
            require_writes(&written, &Vec::from_iter(kept.iter().chain([&current])));

            // A second purge without an ID would take a deleted one.
            let (mut others, mut purge) = (part.deleted(&at, name), format!("{delete} --purge"));
            let (current, by_id) = (read(), fault == Fault::Repetition || trial.random.bool());
            let purged = others.pop_if(|_| by_id);
            purge.extend(purged.map(|id| format!(" --id {id}")));
            let has_succeeded = run(&mut trial, cluster, &purge, fault, &mut times[2]);
            let left = part.deleted(&at, name);
            assert!(left.starts_with(&others), "another one was purged: {others:?}, {left:?}");
            assert!(left == others || !has_succeeded, "the exit code is 0, but it is kept");
            if purged.is_some() {
                assert_eq!(read(), current);
            } else if has_succeeded {
                assert!(!eventually("the list", || part.exists(&at, name)));
            }
        }
    });
    cluster.write(1);
    cluster.verify(0);
}

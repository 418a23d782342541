//! A topic's name gets another log while a consumer of librdkafka uses it.
//!
//! The consumer gets every record that has come back. The command may refuse instead, until it has stopped.

use std::collections::BTreeSet;
use std::process::Command;

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, wait_for};

use super::run::{LOCATION, start_cluster};
use crate::faults::trial::Trial;
use crate::workloads::{Address, Failure, eventually};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Exchange {
    UndeleteReplacing,
    /// The second topic is deleted or purged first.
    Undelete,
    Restore,
    RestoreReplacing,
}

#[test]
fn exchanges() {
    use Exchange::*;
    let mut trial = Trial::new();
    let exchange = trial.choose(&[UndeleteReplacing, Undelete, Restore, RestoreReplacing]);
    let has_group = trial.choose(&[true, false]);
    let mut cluster = start_cluster(trial.choose(&[1, 3]));
    let (at, location) = (cluster.nodes[0].address.clone(), cluster.path(LOCATION));
    let (location, logs) = (location.display(), cluster.path(""));
    let broker = trial.random.choice(&cluster.nodes).unwrap().address.clone();
    let records =
        |tag: &str, count| Vec::from_iter((0..count).map(|number| format!("{tag}{number}")));
    let produce =
        |records: &[String]| at.cli(&format!("topics produce events {}", records.join(" ")));
    let (old, new) = (records("old", 100), records("new", 40));
    produce(&old);
    eventually("a backup", || at.try_cli(&format!("backups create {location}")));
    at.cli("topics delete events");
    let id = &at.objects("topics list --deleted --json")[0]["id"];
    produce(&new);
    trial.announce(&format!("{exchange:?} beside a consumer; with a group: {has_group}"));
    cluster.under_load(|_, _| {
        let start = || Process::start("kcat", &mut consumer(&broker, has_group), &logs);
        let mut consumer = start();
        wait_for("the new records", TIMEOUT, || consumer.stdout().contains("new39").then_some(()));
        if matches!(exchange, Undelete | Restore) {
            at.cli(if trial.random.bool() {
                "topics delete events"
            } else {
                "topics delete events --purge"
            });
        }
        let command = match exchange {
            UndeleteReplacing => format!("topics undelete events --id {id} --replace"),
            Undelete => format!("topics undelete events --id {id}"),
            Restore => format!("backups restore {location} --topic events"),
            RestoreReplacing => format!("backups restore {location} --topic events --replace"),
        };
        let is_refused = eventually("the exchange or its refusal", || match at.try_cli(&command) {
            Err(failure) if !failure.message.contains("stop them") => Err(failure),
            result => Ok(result.inspect_err(|refusal| println!("{}", refusal.message)).is_err()),
        });
        if is_refused {
            consumer.interrupt();
            eventually("the exchange without clients", || at.try_cli(&command));
            consumer = start();
        }
        // Records arrive in order, so a consumer that has this one has passed all others.
        eventually("a last record", || at.try_cli("topics produce events last"));
        let output = eventually("the last record", || {
            Some(consumer.stdout())
                .filter(|all| all.contains("last"))
                .ok_or(Failure::unknown(consumer.stderr()))
        });
        let seen = BTreeSet::from_iter(output.lines());
        let skipped = old.iter().filter(|record| !seen.contains(record.as_str())).count();
        assert_eq!(skipped, 0, "the consumer has skipped records that came back");
    });
    cluster.verify(0);
}

fn consumer(broker: &Address, has_group: bool) -> Command {
    let mut options = vec![
        "auto.offset.reset=earliest".to_owned(),
        "auto.commit.interval.ms=200".into(),
        "topic.metadata.refresh.interval.ms=500".into(),
        // A member that fails to leave its group blocks the command for this long.
        "session.timeout.ms=10000".into(),
    ];
    if let Some(login) = &broker.login {
        options.extend(["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN"].map(String::from));
        options.extend(["sasl.username=root".into(), format!("sasl.password={}", login.password)]);
        options.push(format!("ssl.ca.location={}", login.ca_file.display()));
    }
    let mut command = Command::new("kcat");
    command.args(["-b", &broker.kafka, "-u", "-q", "-E"]);
    command.args(options.iter().flat_map(|option| ["-X", option]));
    command.args(if has_group { ["-G", "billing", "events"] } else { ["-C", "-t", "events"] });
    command
}

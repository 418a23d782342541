//! One file of a stopped node is damaged, and a supervisor starts the node three times.
//!
//! A trial takes one kind of file and one way to stop, and applies each damage to a copy of the same data.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use synod_testkit::{TIMEOUT, configuration, wait_for};

use super::cluster::Cluster;
use super::file_damage::{
    DAMAGES, Damage, MEMBER_FILES, NODE_FILES, SECURE_FILES, files, files_of_kind,
};
use super::power_loss::{WRITES_UNTIL_BYPASS, bypassing_client};
use super::trial::Trial;
use crate::workloads::{Failure, Kind, eventually, retry};

#[test]
fn one_node() {
    run(1, NODE_FILES, serves_or_explains);
}

#[test]
fn three_nodes() {
    run(3, &[NODE_FILES, MEMBER_FILES].concat(), |cluster, _| heals(cluster));
}

const STARTS: usize = 3;

fn run(size: usize, kinds: &[&str], check: fn(&mut Cluster, &Path)) {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(size, &[]));
    let kinds = [kinds, if configuration::is_secure() { SECURE_FILES } else { &[] }].concat();
    let (kind, crashes) = (trial.choose(&kinds), trial.choose(&[false, true]));
    prepare_images(&mut cluster, kind, crashes);
    cluster.add_flags(&["--scrub-every=2s"]);
    let [older, newest] = ["older/n0", "newest/n0"].map(|image| cluster.path(image));
    let files = files_of_kind(&newest, kind);
    assert!(!files.is_empty(), "the workloads have not written {kind}");
    for damage in DAMAGES {
        // A crash matters most to the newest files.
        let candidates = if trial.random.bool() { 2.min(files.len()) } else { files.len() };
        let file = &files[files.len() - 1 - trial.random.usize(..candidates)];
        // A file without an older state gets the contents of another one, as from a misdirected write.
        let (others, current) = (files_of_kind(&older, kind), fs::read(newest.join(file)).unwrap());
        let mut sources = [file].into_iter().chain(others.iter().rev()).map(|own| older.join(own));
        let source = sources.find(|path| fs::read(path).is_ok_and(|bytes| bytes != current));
        if damage == Damage::OlderCopy && source.is_none() {
            println!("{kind} has no older state");
            continue;
        }
        let source = source.unwrap_or_default();
        let stop = if crashes { "a crash" } else { "a clean stop" };
        trial.check(&format!("{damage:?} of {kind} after {stop}"), |random| {
            cluster.load("newest");
            let node = &mut cluster.nodes[0];
            node.wrapper = damage.apply(&node.volume, &node.data().join(file), &source, random);
            check(&mut cluster, file);
            cluster.kill();
        });
    }
}

/// Saves the data directories at two points in time.
fn prepare_images(cluster: &mut Cluster, kind: &str, crashes: bool) {
    cluster.populate();
    cluster.nodes[0].redis().call_until_executed(&["BGSAVE"]);
    wait_for("dump.rdb", TIMEOUT, || cluster.nodes[0].data().join("dump.rdb").metadata().ok());
    cluster.add_bulk_data();
    cluster.stop();
    cluster.save("older");
    cluster.start();
    cluster.write(2);
    cluster.delete_all_but(3);
    stop_or_crash(cluster, kind, crashes);
    // The log may just have used its spare file. It fills the next one when it is idle.
    let wal = cluster.nodes[0].data().join("wal");
    let has_spare = || files(&wal).iter().any(|file| file.to_string_lossy().starts_with("spare-"));
    while kind == "wal/spare-*" && !has_spare() {
        cluster.start();
        wait_for("a spare file", TIMEOUT, || has_spare().then_some(()));
        stop_or_crash(cluster, kind, crashes);
    }
    cluster.save("newest");
}

fn stop_or_crash(cluster: &mut Cluster, kind: &str, crashes: bool) {
    match crashes {
        true => cluster.under_load(|cluster, writers| {
            writers.require_progress("before the crash");
            if kind == "segments/*" {
                let mut client = bypassing_client(cluster, Kind::named("kafka-records"));
                client.require_writes(WRITES_UNTIL_BYPASS);
                cluster.clients.push(client);
            }
            cluster.kill();
        }),
        false => cluster.stop(),
    }
}

/// A single node serves what is intact, or stops and names the file and the remedy.
fn serves_or_explains(cluster: &mut Cluster, file: &Path) {
    let (mut has_served_all, mut refusals) = (true, Vec::new());
    for _ in 0..STARTS {
        cluster.nodes[0].start();
        let serves_all = cluster.nodes[0].wait_for_start() && serves_all(cluster, file);
        let has_exited = !cluster.nodes[0].is_running();
        let log = cluster.nodes[0].kill();
        if has_exited {
            assert!(!file.starts_with("segments"), "one segment stops the whole node: {log}");
            refusals.push(log);
        }
        has_served_all &= serves_all;
    }
    if !has_served_all {
        println!("the file is put back, which shows that nothing else was lost");
        let original = fs::read(cluster.path("newest/n0").join(file)).unwrap();
        // As the manual says, a segment file keeps what the node has appended since.
        let mut options = File::options();
        options.write(true).create(true).truncate(!file.starts_with("segments"));
        options.open(cluster.nodes[0].data().join(file)).unwrap().write_all(&original).unwrap();
        cluster.nodes[0].wrapper.clear();
        cluster.start();
        cluster.verify(0);
    }
    refusals.iter().for_each(|log| check_refusal(log, file));
}

/// What a running node does not serve must depend on the file, and `doctor` must report the damage.
fn serves_all(cluster: &mut Cluster, file: &Path) -> bool {
    eventually("the data, or a finding of doctor", || {
        let unavailable = cluster.unavailable(0);
        if unavailable.is_empty() || !cluster.nodes[0].is_running() {
            return Ok(unavailable.is_empty());
        }
        let problems = cluster.nodes[0].problems()?.concat();
        let is_reported = ["corrupt", "damage", "quarantine"].iter().any(|w| problems.contains(w));
        let may_need_file = |kind: &Kind| {
            !file.starts_with("segments") || FEATURES_WITH_SEGMENTS.contains(&kind.feature)
        };
        match unavailable.iter().find(|(kind, _)| !is_reported || !may_need_file(kind)) {
            Some((kind, failure)) => Err(Failure::unknown((kind.name, &failure.message, problems))),
            None => Ok(false),
        }
    })
}

const FEATURES_WITH_SEGMENTS: [&str; 4] = ["Topics", "Files, S3", "Outboxes, feeds", "MapReduce"];

/// Of a file that is missing or outdated, the node may know only the directory.
fn check_refusal(log: &str, file: &Path) {
    let error = log.lines().last().unwrap_or_default();
    let directory = file.parent().filter(|parent| *parent != Path::new("")).unwrap_or(file);
    assert!(
        error.contains(directory.to_str().unwrap()),
        "the error does not name {file:?}: {error}"
    );
    let remedies = ["restore", "backup", "`synod ", "delete", "remove"];
    assert!(remedies.iter().any(|word| error.contains(word)), "the error has no remedy: {error}");
}

/// A member of three returns without an operator, so that another one can fail.
fn heals(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(|node| node.start());
    let mut starts = 1;
    let mut supervise = |cluster: &mut Cluster| {
        if !cluster.nodes[0].is_running() {
            assert!(starts < STARTS, "the node does not heal: {}", cluster.nodes[0].kill());
            cluster.nodes[0].start();
            starts += 1;
        }
    };
    // The second round gives the scrub time to find what no read has touched.
    for _ in 0..2 {
        let healed = retry(2 * TIMEOUT, || {
            supervise(cluster);
            cluster.check_health()?;
            cluster.unavailable(0).pop().map_or(Ok(()), |(_, failure)| Err(failure))?;
            std::thread::sleep(Duration::from_secs(2));
            cluster.nodes[1].address.try_cli("can-stop")
        });
        healed.expect("the cluster heals");
    }
    cluster.nodes[1].kill();
    cluster.verify(0);
}

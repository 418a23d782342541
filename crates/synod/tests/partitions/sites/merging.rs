//! Runs the redis-py programs in `clients/python/sites`, with the faults that they ask for, and the example.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use synod_rdb::{Piece, Reader, Record, Value};
use synod_testkit::clients::python;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, binary, leave_out};

use super::site::{Site, assert_contains, wait_until};
use super::wan::Wan;

#[test]
fn every_type_merges_as_documented_and_other_commands_are_refused() {
    run_on_chain("python/sites/semantics.py", 4, &["edge"]);
}

#[test]
fn three_sites_agree_with_an_oracle_through_cuts_and_kills() {
    run_on_chain("python/sites/workload.py", 2, &["region", "edge"]);
}

#[test]
fn commands_see_all_of_a_large_set_or_none_of_it() {
    let hub = Site::hub(2);
    let edge = Site::dialing("edge", &hub.urls());
    let members = String::from_iter((0..40_000).map(|member| format!(" {member}")));
    // The tags are in different partitions, so `SUNIONSTORE` borrows one set and runs beside the other.
    for (key, count) in [
        ("m:own", "SCARD m:own"),
        ("m:{a}", "SUNIONSTORE {b} m:{a}"),
        ("m:{b}", "SUNIONSTORE {a} m:{b}"),
    ] {
        hub.redis(&format!("SADD {key}{members}"));
        wait_until(count, || match &*edge.redis(count) {
            "0" => false,
            "40000" => true,
            part => panic!("{count} gave {part}"),
        });
    }
}

#[test]
fn rdb_files_and_backups_have_all_of_a_large_set_or_none_of_it() {
    let (hub, other) = (Site::hub(1), Site::start(1, &[]));
    let edge = Site::dialing("edge", &hub.urls());
    let members = String::from_iter((0..30_000).map(|member| format!(" {member}")));
    let is_whole = |count: usize| {
        assert!(count.is_multiple_of(30_000), "{count} members");
        count > 0
    };
    hub.redis(&format!("SADD m:saved{members}"));
    wait_until("the set in dump.rdb", || {
        edge.redis("SAVE");
        let file = fs::read(edge.nodes.nodes[0].data().join("dump.rdb")).unwrap();
        let count = |record| match record {
            Record::Piece(Piece { value: Value::Set(members), .. }) => members.len(),
            _ => 0,
        };
        is_whole(Reader::new(&file[..]).unwrap().map(Result::unwrap).map(count).sum())
    });

    // A restore that finds no key fails.
    edge.redis("SET m:restored:other 1");
    hub.redis(&format!("SADD m:restored{members}"));
    let mut backups = Vec::new();
    wait_until("an acknowledgement", || {
        let is_acknowledged = hub.redis("SYNOD.SYNC 1 1") == "1";
        backups.push(edge.nodes.folder().join(format!("backup{}", backups.len())));
        edge.run(&format!("backup create {}", backups.last().unwrap().display()));
        is_acknowledged
    });
    let target = format!("--redis redis://{} --prefix m:restored", other.nodes.address(0));
    assert!(backups.iter().any(|backup| {
        other.run(&format!("backup restore {} {target}", backup.display()));
        is_whole(other.redis("SCARD m:restored").parse().unwrap())
    }));
}

#[test]
fn the_example_prints_what_the_manual_shows() {
    let Some(mut example) = redis_py("../../../../examples/two_sites.py") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut example = Process::start("example", example.arg(binary()), folder.path());
    assert!(example.wait(3 * TIMEOUT).success());
    let manual = include_str!("../../../../../docs/reference/consistency.md");
    assert_contains(manual, &format!("target/debug/synod\n{}```", example.stdout()));
}

/// Each of the named sites dials the one before it, and the first dials a hub.
fn run_on_chain(program: &str, partitions: usize, names: &[&str]) {
    let Some(mut command) = redis_py(program) else { return };
    let (mut sites, mut links) = (vec![Site::hub(partitions)], Vec::new());
    for (index, name) in names.iter().enumerate() {
        links.push(Wan::to(sites[index].urls()));
        sites.push(Site::dialing(name, &links[index].address));
    }
    command.args(sites.iter().map(|site| site.nodes.port(0).to_string()));
    command.env("PYTHONDONTWRITEBYTECODE", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        let (action, index) = line.split_once(' ').unwrap();
        let index: usize = index.parse().unwrap();
        match action {
            "cut" => links[index].cut(),
            "heal" => links[index].heal(),
            "restart" => {
                sites[index].nodes.kill(0);
                sites[index].nodes.restart(0);
            }
            _ => panic!("unknown fault: {line}"),
        }
        writeln!(child.stdin.as_ref().unwrap()).unwrap();
    }
    assert!(child.wait().unwrap().success(), "{program} failed");
}

fn redis_py(program: &str) -> Option<Command> {
    let command = python("redis", program);
    if command.is_none() {
        leave_out("sites with redis-py (`.ci/install sites`)", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    command
}

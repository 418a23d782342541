//! What `backups restore --at` brings back.

use std::fs;

use synod_client::system_time_ms;
use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::s3::S3;
use synod_testkit::{TIMEOUT, redis, synod, wait_for};
use tempfile::TempDir;

use super::location::{Location, run, time_after, time_text};
use super::{Source, cli, command, has, value};

#[test]
fn a_cluster_and_each_kind_of_part_are_restored_as_of_a_moment() {
    let port = Ports::claim(1);
    let source = Source::start(1, "1h", &["--listen-redis", &port.address(0)]);
    let (node, mut redis) = (&source.cluster.nodes[0], redis::Client::connect(port.number(0)));
    source.cli("tables create users");
    source.cli("topics create events");
    source.cli("tasks partitions mails 2");
    let mut write = |text: &str| {
        source.cli(&format!("tasks submit mails {text}"));
        let file = source.path("report");
        fs::write(&file, text).unwrap();
        source.cli(&format!("put config/mode {text}"));
        source.cli(&format!("tables put users 1 {text}"));
        source.cli(&format!("files put {} reports/{text}", file.display()));
        let mut produce = command(node, "topics produce events");
        assert!(produce.stdin(fs::File::open(file).unwrap()).output().unwrap().status.success());
        redis.call_until_executed(&["SET", "mode", text]);
    };
    write("good");
    let moment_ms = source.checkpoint();
    write("bad");
    let next_ms = source.checkpoint();
    assert!(next_ms > moment_ms + 1);

    let restore = |part: &str| {
        let (at, endpoint) = (time_text(moment_ms + 1), node.client());
        let output =
            source.location.run(&format!("restore --at {at} --endpoints {endpoint} {part}"));
        let output = output.unwrap();
        assert_eq!(time_after("chose the moment ", &output), moment_ms);
        output
    };
    restore("--table users --as old");
    assert_eq!(
        ["old", "users"].map(|table| value(node, &format!("tables get {table} 1"))),
        ["good", "bad"]
    );
    restore("--topic events --as old");
    assert_eq!(source.cli("topics consume old"), "good\n");
    restore("--directory reports --as old");
    assert_eq!(source.cli("files get old/good -"), "good");
    cli(node, "files get old/bad -").unwrap_err();
    has(&restore("--queue mails --as old"), "restored 1 task");
    restore("--etcd --prefix config/ --as old/");
    assert_eq!(value(node, "get old/mode"), "good");
    restore(&format!("--redis redis://{} --replace", port.address(0)));
    assert_eq!(redis::text(&redis.ask("GET mode")).trim_matches('"'), "good");

    let restored = source.restore(moment_ms);
    assert_eq!(value(&restored, "get config/mode"), "good");
    assert_eq!(value(&restored, "tables get users 1"), "good");
    let first = time_text(*source.location.ranges()[0].start());
    let refusal = source.try_restore(&source.location, moment_ms - 3_600_000, &[]).unwrap_err();
    has(&refusal, &format!("the earliest time that can be restored is {first}"));
}

#[test]
fn a_copy_looks_for_its_original_at_a_member_that_has_joined_since_the_base() {
    let (source, port) = (Source::start(1, "1h", &[]), Ports::claim(1));
    source.checkpoint();
    let address = port.address(0);
    source.cli(&format!("members add late http://{address} --learner"));
    let moment_ms = source.checkpoint();
    let (copy, _) = source.try_restore(&source.location, moment_ms, &["--copy"]).unwrap();
    has(&value(&copy, "get synod/backup/original"), &address);
}

#[test]
fn users_have_the_passwords_of_the_moment_and_their_writes_are_replayed() {
    let source = Source::start(1, "1h", &[]);
    let node = &source.cluster.nodes[0];
    let with_password = |words: &str, password: &str| {
        fs::write(source.path("password"), password).unwrap();
        let mut command = command(node, &format!("{words} --new-password-stdin"));
        let output = command.stdin(fs::File::open(source.path("password")).unwrap()).output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    };
    with_password("users create root", "r");
    with_password("users create ann --role root", "first");
    source.cli("auth enable");
    with_password("users alter ann --user root:r", "second");
    // The next base has these users.
    source.location.wait_for_moment(0);
    source.cli("del synod/backup/chain --user root:r");
    wait_for("a second chain", TIMEOUT, || (source.location.chain_count() == 2).then_some(()));
    source.cli("put a 1 --user ann:second");
    with_password("users alter ann --user root:r", "third");
    with_password("users create bob --user root:r", "b");
    source.cli("put b 2 --user ann:third");
    has(&cli(node, "put c 3 --user bob:b").unwrap_err(), "permission denied");
    let moment_ms = source.location.checkpoint(|| drop(source.cli("put d 4 --user root:r")));
    with_password("users alter ann --user root:r", "fourth");

    let restored = source.restore(moment_ms);
    let values =
        |node: &Node, flags| ["a", "b", "c"].map(|key| value(node, &format!("get {key}{flags}")));
    assert_eq!(values(&restored, " --user ann:third"), ["1", "2", ""]);
    for user in ["ann:first", "ann:second", "ann:fourth"] {
        has(&cli(&restored, &format!("get a --user {user}")).unwrap_err(), "authentication failed");
    }
    has(&cli(&restored, "get a --user bob:b").unwrap_err(), "permission denied");
    let (open, _) = source.try_restore(&source.location, moment_ms, &["--without-auth"]).unwrap();
    assert_eq!(values(&open, ""), ["1", "2", ""]);
}

#[test]
fn a_bucket_serves_a_restore_and_a_standby() {
    let directory = TempDir::new().unwrap();
    let Some(s3) = S3::start(directory.path()).filter(|_| cfg!(feature = "s3")) else { return };
    let wrapper = [vec!["env".to_owned()], S3::variables(&s3.address())].concat();
    let location =
        Location { path: "s3://jobs/b".into(), wrapper, ..Location::new(directory.path(), true) };
    let source = Source::start_in(directory, location, 1, "1h", &["--backup-incremental"]);
    source.cli("tables create users");
    source.cli("tables put users 1 ann");
    let moment_ms = source.checkpoint();
    source.cli("tables put users 1 bob");
    let later_ms = source.checkpoint();
    has(&source.location.run("verify").unwrap(), "the continuous backup is intact");
    assert_eq!(value(&source.restore(moment_ms), "tables get users 1"), "ann");

    let mut standby = Node::new("standby", source.directory.path());
    let backups = |words: &[&str]| {
        let mut command = S3::command(&s3.address(), &[&["backups"], words].concat());
        command.arg("--data").arg(standby.data());
        command
    };
    let mut follow = backups(&["follow"]);
    let mut follower =
        Process::start("follow", source.location.add_to(&mut follow), source.directory.path());
    follower.wait_for_output(|output| output.contains("has the cluster as of"));
    has(&run(&mut backups(&["lag", "--max=1m"])).unwrap(), "behind s3://jobs/b");
    run(&mut backups(&["lag", "--max=1ms"])).unwrap_err();
    let mut server = Process::start("server", &mut standby.command(), source.directory.path());
    assert!(!server.wait(TIMEOUT).success());
    let members = format!("--initial-cluster=standby={}", standby.peer());
    let output = run(&mut backups(&["promote", "--name=standby", &members])).unwrap();
    assert!(time_after("with the cluster as of ", &output) >= later_ms);
    assert!(follower.wait(TIMEOUT).success());
    standby.start();
    standby.wait_ready();
    assert_eq!(value(&standby, "tables get users 1"), "bob");
}

#[test]
fn a_partition_without_a_majority_makes_cuts_that_are_restored_only_on_request() {
    let mut source = Source::start(3, "1h", &[]);
    source.cli("tables create lone --replicas 1 --partitions 3");
    source.cli("tables create users");
    let keys = Vec::from_iter(0..12);
    keys.iter().for_each(|key| drop(source.cli(&format!("tables put lone {key} old"))));
    source.cli("tables put users 1 old");
    source.checkpoint();
    source.cluster.nodes[2].kill();
    let node = &source.cluster.nodes[0];
    wait_for("a write", TIMEOUT, || cli(node, "tables put users 1 new").ok());
    let count = source.location.files("log", "log").len();
    wait_for("two partial cuts", 2 * TIMEOUT, || {
        cli(node, "put marker 1").ok()?;
        let files = source.location.files("log", "log");
        let partial =
            files[count..].iter().filter(|path| path.to_str().unwrap().ends_with("-partial.log"));
        (partial.count() >= 2).then_some(())
    });
    let now_ms = system_time_ms();
    let (restored, output) = source.try_restore(&source.location, now_ms, &[]).unwrap();
    has(&output, "--partial restores the others");
    assert_eq!(value(&restored, "tables get users 1"), "old");
    let (restored, output) = source.try_restore(&source.location, now_ms, &["--partial"]).unwrap();
    has(&output, "some partitions were unavailable");
    assert_eq!(value(&restored, "tables get users 1"), "new");
    assert!(keys.iter().all(|key| value(&restored, &format!("tables get lone {key}")) == "old"));

    let data = format!("--data={}", source.path("standby").display());
    let mut follow = synod(&["backups", "follow", &data]);
    let follower =
        Process::start("follow", source.location.add_to(&mut follow), source.directory.path());
    wait_for("the standby's report", TIMEOUT, || {
        cli(node, "put marker 1").ok()?;
        follower.stdout().contains("some partitions were unavailable").then_some(())
    });
    has(&run(&mut synod(&["backups", "promote", &data])).unwrap_err(), "--partial");

    source.cluster.nodes[2].start();
    assert_eq!(value(&source.restore(source.checkpoint()), "tables get users 1"), "new");
}

//! `synod services`, with each kind of check. The node itself is the service that is probed.

use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};

/// `_` stands for a blank within a word.
fn with<T>(cluster: &Cluster, line: &str, run: impl FnOnce(&[&str]) -> T) -> T {
    let line = format!("services {line} --endpoints HERE").replace("HERE", &cluster.endpoints());
    let words: Vec<String> = line.split(' ').map(|word| word.replace('_', " ")).collect();
    run(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

fn shows(cluster: &Cluster, service: &str, words: [&str; 2]) {
    wait_for(&format!("{service}: {words:?}"), TIMEOUT, || {
        let list = with(cluster, &format!("list {service} --json"), succeed);
        words.iter().all(|word| list.contains(word)).then_some(())
    });
}

#[test]
fn each_kind_of_check_says_what_it_has_found() {
    let cluster = Cluster::start_with(1, &["--check-commands"]);
    let cases = [
        ("--http /health?serializable=true", ["passing", "HTTP 200"]),
        ("--http http://HERE/nothing", ["critical", "HTTP 404"]),
        ("--tcp", ["passing", "connected"]),
        ("--grpc", ["passing", "SERVING"]),
        ("--exec echo_tired_>&2;_exit_1", ["warning", "tired"]),
        ("--exec head_-c_999999_/dev/zero", ["passing", "exec"]),
        ("--exec sleep_9 --check-timeout 100ms --interval 24h", ["critical", "no response within"]),
        ("--ttl 1h", ["critical", "ttl"]),
    ];
    for (number, (check, words)) in cases.into_iter().enumerate() {
        with(&cluster, &format!("register s{number} HERE --id i{number} {check}"), succeed);
        shows(&cluster, &format!("s{number}"), words);
    }
    with(&cluster, "report i7 --output fine", succeed);
    shows(&cluster, "s7", ["passing", "fine"]);
    assert_eq!(with(&cluster, "list --healthy", succeed).lines().count(), 1 + 6);
}

#[test]
fn instances_are_watched_drained_and_removed_and_mistakes_are_named() {
    let cluster = Cluster::start(1);
    let start = |words: &[&str]| Process::start("services", &mut synod(words), cluster.folder());
    let mut watch = with(&cluster, "watch web", start);
    let mut wait_for_word = |word| {
        watch.wait_for_output(|all| all.lines().last().is_some_and(|last| last.contains(word)))
    };
    let mut held = with(&cluster, "register web HERE --id one --lease 30s --tag v\x1b1", start);
    wait_for_word("v\\u{1b}1");
    with(&cluster, "drain --wait one --reason new_disk", succeed);
    wait_for_word("new disk");
    with(&cluster, "resume one", succeed);
    wait_for_word("passing");
    with(&cluster, "register db HERE --id one --exec true", succeed);
    shows(&cluster, "db", ["critical", "--check-commands"]);
    for (line, code, cause) in [
        ("drain one", 2, "--service"),
        ("register web HERE --id one", 2, "holds a lease"),
        ("drain two", 1, "instance `two` is not registered"),
        ("report one --service db", 1, "TTL check `ttl` not found"),
        ("register web http://HERE", 2, "without a scheme"),
        ("register web HERE --weight 0", 2, "weight"),
        ("register web HERE --tcp --interval 0s", 2, "interval"),
    ] {
        let printed = with(&cluster, line, |words| refused(words, code));
        assert!(printed.contains(cause), "{line}: {printed}");
    }
    assert!(held.interrupt().success());
    wait_for_word("gone");
    with(&cluster, "deregister one", succeed);
    assert_eq!(with(&cluster, "list --json", succeed), "");
}

#[test]
fn an_instance_is_probed_anew_when_its_drain_ends() {
    let (cluster, port) = (Cluster::start(1), synod_testkit::port::Ports::claim(1));
    let listener = std::net::TcpListener::bind(port.address(0)).unwrap();
    with(
        &cluster,
        &format!("register web {} --id one --tcp --interval 24h", port.address(0)),
        succeed,
    );
    shows(&cluster, "web", ["passing", "connected"]);
    with(&cluster, "drain one --wait", succeed);
    drop(listener);
    with(&cluster, "resume one", succeed);
    assert_eq!(with(&cluster, "list --healthy --json", succeed), "");
    shows(&cluster, "web", ["critical", "refused"]);
}

//! `INFO`, `SLOWLOG` and `LATENCY`, and the programs that read them.

use std::process::Command;

use synod_resp::Reply;
use synod_testkit::clients::works;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::redis::{Nodes, talk, text};
use synod_testkit::{TIMEOUT, leave_out, wait_for};

/// A node with one key, two hits and one miss.
fn used_node() -> Nodes {
    let nodes = Nodes::start(1);
    talk(&mut nodes.client(0), "SET a 1 -> OK\nGET a -> 1\nMGET a b -> 1 Nil");
    nodes
}

#[test]
fn info_counts_what_clients_have_done() {
    let mut nodes = used_node();
    let (client, subscriber) = (&mut nodes.client(0), &mut nodes.client(0));
    talk(subscriber, "CLIENT TRACKING ON -> OK\nSUBSCRIBE news -> subscribe news 1");
    talk(client, &format!("SET large {0} -> OK\nGETDEL large -> {0}", "x".repeat(100_000)));
    // The reply of a connection's last write is stored too.
    talk(client, "SET a 2 -> OK");
    for (field, least, most) in [
        ("total_commands_processed", 9.0, 9.0),
        ("total_net_input_bytes", 100_000.0, 101_000.0),
        ("total_net_output_bytes", 100_000.0, 110_000.0),
        ("total_connections_received", 3.0, 3.0),
        ("rejected_connections", 0.0, 0.0),
        ("keyspace_hits", 2.0, 2.0),
        ("keyspace_misses", 1.0, 1.0),
        ("pubsub_channels", 1.0, 1.0),
        ("tracking_clients", 1.0, 1.0),
        ("used_memory", 10.0, 1000.0),
        ("used_memory_peak", 100_000.0, 101_000.0),
    ] {
        let value = client.info(field);
        assert!((least..=most).contains(&value), "{field}: {value}");
    }
    let ratio = client.info("used_memory_rss") / nodes.nodes[0].process().resident_bytes() as f64;
    assert!((0.5..2.0).contains(&ratio), "{ratio}");
    for field in ["instantaneous_ops_per_sec", "used_cpu_user"] {
        wait_for(field, TIMEOUT, || (client.info(field) > 0.0).then_some(()));
    }
}

#[test]
fn slow_commands_are_logged_without_passwords() {
    let nodes = used_node();
    let client = &mut nodes.client(0);
    let script = "for i = 1, 2e6 do end";
    talk(
        client,
        "CONFIG SET slowlog-log-slower-than 0 latency-monitor-threshold 1 -> OK\nAUTH default secret -> OK",
    );
    client.call(&["EVAL", script, "0"]);
    let log = text(&client.ask("SLOWLOG GET 2"));
    assert!(log.contains(script) && log.contains("AUTH (redacted) 127.0.0.1"), "{log}");
    talk(
        client,
        "CONFIG SET slowlog-log-slower-than -1 latency-monitor-threshold 0 -> OK
         LATENCY LATEST -> command <...>
         LATENCY HISTOGRAM get -> get calls 1 histogram_usec <...>
         LATENCY RESET -> 1
         SLOWLOG RESET -> OK
         SLOWLOG LEN -> 0",
    );
}

#[test]
fn redis_exporter_reports_true_values_and_no_error() {
    if !works("prometheus-redis-exporter", &["-version"]) {
        return leave_out("redis_exporter (`.ci/install redis`)", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let (nodes, ports) = (used_node(), Ports::claim(1));
    let mut command = Command::new("prometheus-redis-exporter");
    command.args(["-redis.addr", &nodes.address(0), "-web.listen-address", &ports.address(0)]);
    let exporter = Process::start("exporter", &mut command, nodes.folder());
    let metrics = wait_for("metrics", TIMEOUT, || {
        let url = format!("http://{}/metrics", ports.address(0));
        let output =
            Command::new("curl").args(["--silent", "--noproxy", "*", &url]).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    });
    for start in [
        "up 1\n",
        "keyspace_hits_total 2\n",
        "keyspace_misses_total 1\n",
        "db_keys{db=\"db0\"} 1\n",
        "commands_total{cmd=\"get\"} 1\n",
        "rejected_connections_total 0\n",
        "memory_used_rss_bytes",
        "net_input_bytes_total",
        "cpu_user_seconds_total",
        "slowlog_length",
        "latency_percentiles_usec",
    ] {
        assert!(metrics.contains(&format!("\nredis_{start}")), "{start}: {metrics}");
    }
    assert!(!exporter.stderr().contains("level=error"), "{}", exporter.stderr());
}

#[test]
fn redis_cli_stat_prints_true_values() {
    if !works("redis-cli", &["--version"]) {
        return leave_out("redis-cli (`.ci/install redis`)", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let (nodes, mut command) = (used_node(), Command::new("redis-cli"));
    // Its output is buffered, so it must print many lines.
    command.args(["-h", "127.0.0.1", "-p", &nodes.port(0).to_string(), "--stat", "-i", "0.01"]);
    let output = Process::start("stat", &mut command, nodes.folder())
        .wait_for_output(|all| all.lines().count() > 20);
    let columns = Vec::from_iter(output.lines().nth(19).unwrap().split_whitespace());
    assert!(matches!(columns[..], ["1", _, "1", "0", _, "(+1)", "2"]), "{output}");
}

#[test]
fn memory_stats_agree_with_info_and_there_are_no_modules() {
    let nodes = Nodes::start(1);
    let mut client = nodes.client(0);
    assert_eq!(client.ask("MODULE LIST"), Reply::Array(Vec::new()));
    talk(&mut client, "MSET a 1 b 2 -> OK\nMEMORY DOCTOR -> The keys take <...>");
    let Reply::Array(stats) = client.ask("MEMORY STATS") else { panic!("not an array") };
    let has = |name: &'static str, value| {
        stats.chunks(2).any(|pair| pair == [name.into(), Reply::Int(value)])
    };
    assert!(
        has("keys.count", 2) && has("dataset.bytes", client.info("used_memory") as i64),
        "{stats:?}"
    );
}

#[test]
fn a_node_answers_the_server_commands_of_valkey_9() {
    let nodes = Nodes::start(1);
    let (mut client, mut other) = (nodes.client(0), nodes.client(0));
    assert_eq!(other.ask("CLIENT SETINFO lib-name old"), Reply::OK);
    for (line, part) in [
        ("INFO server", "valkey_version:9.1.0"),
        ("WAITAOF 1 0 0", "1 0"),
        ("HSETEX h EX 900 FIELDS 1 f v", "1"),
        ("INFO keyspace", "keys_with_volatile_items=1"),
        ("COMMANDLOG RESET slow", "OK"),
        ("CLIENT LIST db 0 skipme yes", "lib-name=old"),
    ] {
        let reply = text(&client.ask(line));
        assert!(reply.contains(part), "{line}: {reply}");
    }
    assert!(matches!(client.ask("CLIENT KILL not-type odd"), Reply::Error(_)));
    assert_eq!(client.ask("CLIENT KILL not-lib-name old"), Reply::Int(0));
    assert_eq!(client.ask("CLIENT KILL not-id 900 901 ip 127.0.0.1 maxage 0"), Reply::Int(1));
}

//! How Kafka's clients get in: ports, TLS, SASL and rights.

use std::process::Command;

use synod_testkit::certificates::Authority;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::kafka::Brokers;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};
use tempfile::TempDir;

use super::{Program, finish};

#[test]
fn up_opens_a_port_for_each_node_and_metadata_names_them_all() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(23));
    let Some(_) = Program::Kcat.command(folder.path()) else { return };
    let mut up = synod(&["up", "--nodes", "3", "--consul-port", "0", "--dns-port", "0"]);
    up.args(["--redis-port", "0", "--client-port", &ports.number(0).to_string()]);
    up.args(["--kafka-port", &ports.number(2).to_string()]).current_dir(folder.path());
    let mut up = Process::start("up", &mut up, folder.path());
    up.wait_for_output(|printed| printed.matches("Kafka's protocol at").count() == 3);
    wait_for("three brokers", TIMEOUT, || {
        let listed = metadata(&ports.address(12), &[]);
        [2, 12, 22].iter().all(|&port| listed.contains(&ports.address(port))).then_some(())
    });
    assert!(up.interrupt().success());
}

/// Most of the assertions are in `clients/kafka-go/access.go`.
#[test]
fn a_user_logs_in_over_tls_and_has_only_the_rights_of_its_roles() {
    let temporary = TempDir::new().unwrap();
    let folder = temporary.path();
    let Some(mut go) = Program::FranzGo.command(folder) else { return };
    let authority = Authority::new("authority", folder);
    let own = authority.sign("server", &["127.0.0.1"]);
    let brokers = Brokers::start(1, &["--cert", &own.certificate, "--key", &own.key]);
    let endpoint = format!("https://{}", brokers.cluster.endpoints());
    let Some(etcdctl) = Etcdctl::find(&endpoint) else { return };
    for line in [
        "user add root:r",
        "user grant-role root root",
        "user add ann:a",
        "role add some",
        "role grant-permission some read synod/topics/prices",
        "role grant-permission some write synod/topics/log",
        "role grant-permission some readwrite synod/topics/ann. --prefix",
        "role grant-permission some read synod/topic-groups/ann",
        "role grant-permission some write synod/topic-transactions/ann",
        "user grant-role ann some",
        "auth enable",
    ] {
        etcdctl.run(&Vec::from_iter(line.split(' ').chain(["--cacert", &authority.file])));
    }
    go.args([&brokers.bootstrap(), "access", &authority.file]);
    finish(Process::start("access", &mut go, folder));

    let Some(_) = Program::Kcat.command(folder) else { return };
    let trust = format!("ssl.ca.location={}", authority.file);
    let settings = [
        &trust,
        "security.protocol=SASL_SSL",
        "sasl.mechanism=PLAIN",
        "sasl.username=ann",
        "sasl.password=a",
    ];
    let listed = metadata(&brokers.bootstrap(), &settings);
    assert!(listed.contains("prices") && !listed.contains("secret"), "{listed}");
}

fn metadata(broker: &str, settings: &[&str]) -> String {
    let mut kcat = Command::new("kcat");
    kcat.args(["-L", "-m", "30", "-b", broker]);
    let output = kcat.args(settings.iter().flat_map(|setting| ["-X", setting])).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

//! A container registry that keeps its images in S3 and its cache in Redis, as in docs/guides/stacks.md.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use synod_testkit::cluster::Cluster;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, binary, fixture, wait_for};

/// Each node has a registry, and is killed in one round. So every leader is killed too.
#[test]
fn pushed_images_survive_the_kill_of_each_node() {
    let ports = Ports::claim(9);
    let port = |kind: u16, node: usize| ports.address(3 * kind + node as u16 % 3);
    let mut cluster = Cluster::start_adjusted(3, &["--redis-mode=standalone"], |number, node| {
        node.arguments.push(format!("--listen-s3={}", port(S3, number)));
        node.arguments.push(format!("--listen-redis={}", port(REDIS, number)));
    });
    let (folder, endpoints) = (cluster.folder().to_owned(), cluster.endpoints());
    let start = |step: &str, node: usize, round: usize| {
        let mut bash = Command::new("bash");
        bash.arg(fixture("clients/registry.sh")).args([step, &round.to_string()]);
        bash.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        bash.env("HOME", &folder).env("SYNOD_BIN", binary()).env("SYNOD_ENDPOINTS", &endpoints);
        bash.envs(
            [("S3", S3), ("REDIS", REDIS), ("HTTP", HTTP)]
                .map(|(name, kind)| (name, port(kind, node))),
        );
        Process::start(step, bash.current_dir(&folder), &folder)
    };
    let finish = |mut step: Process| assert!(step.wait(5 * TIMEOUT).success(), "{}", step.stderr());
    finish(start("set_up", 0, 0));
    let _registries = [0, 1, 2].map(|node| {
        let registry = start("serve", node, 0);
        wait_for("a registry", TIMEOUT, || TcpStream::connect(port(HTTP, node)).ok());
        registry
    });
    for (victim, node) in cluster.nodes.iter_mut().enumerate() {
        let mut push = start("push", victim + 1, victim);
        push.wait_for_output(|tags| tags.lines().count() >= 2);
        node.kill();
        fs::write(folder.join(format!("killed-{victim}")), "").unwrap();
        finish(push);
        finish(start("pull", victim + 2, victim));
        node.start();
        node.wait_ready();
    }
    finish(start("pull", 2, 2));
    finish(start("check_rights", 0, 0));
}

const S3: u16 = 0;
const REDIS: u16 = 1;
const HTTP: u16 = 2;

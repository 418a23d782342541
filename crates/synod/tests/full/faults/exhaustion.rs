//! One feature uses up a resource. Reads, deletions and the node's own writes go on for all features, and the
//! cluster recovers by itself.

mod upkeep;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use synod_kafka_wire::encode_request;
use synod_testkit::kafka_connection::fetch_request;
use synod_testkit::mount::way_to_mount;
use synod_testkit::{configuration, test_name};

use super::cluster::{Cluster, remove};
use super::trial::Trial;
use crate::workloads::{
    Client, OVERWRITES, OVERWRITTEN_KEYS, Result, connect_to_kafka, connect_to_redis,
    create_bucket, eventually, in_parallel, prepare_basic, retry,
};
use upkeep::Upkeep;

/// The workloads that take large values.
const FILLERS: [&str; 8] =
    ["etcd", "rows", "redis-strings", "kafka-records", "s3", "files", "tasks", "consul-keys"];
const ANOTHER_PROGRAM: &str = "another program";
const FILLER_BYTES: usize = 400_000;

#[test]
fn quota() {
    let mut trial = Trial::new();
    let (filler, size) = (trial.choose(&FILLERS), trial.choose(&[1, 3]));
    let mut cluster = Cluster::new(size, &["--quota-bytes=8000000"]);
    let mut upkeep = populate(&mut cluster);
    trial.announce(&format!("the quota of {size} nodes, used up by {filler}"));
    let filler = fill(&cluster, filler, FILLER_BYTES);
    check_while_full(&mut trial, &mut cluster, &mut upkeep, &["quota"]);
    release(&mut cluster, filler);
    cluster.finish();
}

#[test]
fn bytes() {
    let mut trial = Trial::new();
    let filler = trial.choose(&[&FILLERS[..], &[ANOTHER_PROGRAM]].concat());
    on_small_disks(trial, "size=360m", filler, &["disk", "space"], |cluster| {
        if filler != ANOTHER_PROGRAM {
            return Some(fill(cluster, filler, FILLER_BYTES));
        }
        for node in &cluster.nodes {
            let mut file = File::create(node.volume.join("other/large")).unwrap();
            // Only what is free now. The node releases space meanwhile, and cannot work without it.
            let disk = rustix::fs::statvfs(&node.volume).unwrap();
            let block = vec![1; disk.f_frsize as usize];
            for _ in 0..disk.f_bavail {
                match file.write_all(&block) {
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    written => written.unwrap(),
                }
            }
        }
        None
    });
}

#[test]
fn inodes() {
    let mut trial = Trial::new();
    let filler = trial.choose(&["s3", "files", ANOTHER_PROGRAM]);
    on_small_disks(trial, "size=4g,nr_inodes=1300", filler, &["inode"], |cluster| {
        if filler != ANOTHER_PROGRAM {
            return Some(fill(cluster, filler, 17_000));
        }
        for node in &cluster.nodes {
            let create = |number: usize| File::create(node.volume.join(format!("other/{number}")));
            assert!((0..2000).any(|number| create(number).is_err()));
        }
        None
    });
}

/// `use_up` returns the client that has filled the disks, or writes to the directory `other` of each.
fn on_small_disks(
    mut trial: Trial,
    options: &str,
    filler: &str,
    findings: &[&str],
    use_up: impl FnOnce(&Cluster) -> Option<Client>,
) {
    if !has_own_mounts() {
        return;
    }
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &[]);
    let volumes = cluster.nodes.iter().map(|node| Tmpfs::mount(node.volume.clone(), options));
    let volumes = Vec::from_iter(volumes);
    let mut upkeep = populate(&mut cluster);
    trial.announce(&format!("{} disks with {options}, used up by {filler}", volumes.len()));
    let filler = use_up(&cluster);
    check_while_full(&mut trial, &mut cluster, &mut upkeep, findings);
    match filler {
        Some(client) => release(&mut cluster, client),
        None => volumes.iter().for_each(|volume| remove(&volume.0.join("other"))),
    }
    cluster.finish();
}

/// The live data fits, but not all values that it has had. Nobody deletes anything.
#[test]
fn overwrites() {
    if !has_own_mounts() {
        return;
    }
    let mut trial = Trial::new();
    let kind = trial.choose(&OVERWRITES).name;
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &["--keep-history=1s"]);
    if trial.choose(&[true, false]) {
        // Large write buffers make compactions rare.
        cluster
            .nodes
            .iter_mut()
            .for_each(|node| node.flags.retain(|flag| !flag.contains("memory-budget")));
        cluster.add_flags(&["--memory-budget=4GiB"]);
    }
    let volumes = cluster.nodes.iter().map(|node| Tmpfs::mount(node.volume.clone(), "size=300m"));
    let volumes = Vec::from_iter(volumes);
    cluster.start();
    let address = &cluster.nodes[0].address;
    prepare_basic(&|command| address.cli(command));
    create_bucket(address);
    trial.announce(&format!("{} disks, used up by the old values of {kind}", volumes.len()));
    cluster.clients.push(cluster.bulk_client(kind, 500_000));
    cluster.write(8 * OVERWRITTEN_KEYS);
    cluster.verify(volumes.len() - 1);
    cluster.kill();
}

/// Idle connections to one port take all descriptors that clients may have.
#[test]
fn descriptors() {
    let mut trial = Trial::new();
    let port = trial.choose(&["client", "redis", "kafka", "mysql", "s3", "gateway", "peer"]);
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &[]);
    let node = &mut cluster.nodes[0];
    node.wrapper = ["sh", "-c", r#"ulimit -n 600 && exec "$0" "$@""#].map(str::to_owned).into();
    let flag = format!("--listen-{port}=");
    let address = node.flags.iter().find_map(|own| own.strip_prefix(&flag)).unwrap().to_owned();
    cluster.populate();
    // These keep their connections, and cause flushes and new log segments.
    let mut connected = ["etcd", "redis-strings"].map(|kind| cluster.bulk_client(kind, 800_000));
    in_parallel(&mut connected, |client| client.require_writes(1));

    trial.announce(&format!("the descriptors, used up on the {port} port"));
    let connect = |_| TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(3));
    let idle = Vec::from_iter((0..700).map(connect).map_while(io::Result::ok));
    assert!(idle.len() >= 600, "only {} connections were made", idle.len());
    in_parallel(&mut connected, |client| {
        client.require_writes(25);
        eventually("a deletion", || client.delete_all_but(5));
    });
    if port != "peer" {
        cluster.nodes[0].require_problem(&["descriptors"]);
    }
    drop(idle);
    cluster.clients.extend(connected);
    cluster.write(1);
    cluster.verify(0);
    cluster.kill();
}

/// Clients request several times the memory budget, and do not read the responses.
#[test]
fn memory() {
    let mut trial = Trial::new();
    let kind =
        trial.choose(&["etcd", "rows", "redis-strings", "kafka-records", "s3", "consul-keys"]);
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &[]);
    cluster.populate();
    let mut client = cluster.bulk_client(kind, FILLER_BYTES);
    client.require_writes(10);
    let before = cluster.nodes[0].process().resident_bytes();

    trial.announce(&format!("the memory, used up by readers of {kind}"));
    let stalled = Vec::from_iter((0..100).map(|_| {
        let (mut stream, request) = eventually("a connection", || large_read(&client));
        stream.write_all(&request.repeat(20)).unwrap();
        stream
    }));
    let mut peak = 0;
    for _ in 0..3 {
        cluster.write(2);
        cluster.delete_all_but(3);
        cluster.verify(0);
        peak = peak.max(cluster.nodes[0].process().resident_bytes());
    }
    assert!(peak < before + (200 << 20), "the memory grew from {before} to {peak} bytes");
    drop(stalled);
    cluster.clients.push(client);
    cluster.finish();
}

/// A new connection, and a request for this client's values to send over it.
fn large_read(Client { kind, target, .. }: &Client) -> Result<(TcpStream, Vec<u8>)> {
    let (address, key) = (&target.address, target.key(9));
    let http = |port: &str, method: &str, path: &str, body: &str| {
        let credentials = address.credentials(port, method, path)?;
        let headers = format!("{credentials}Host: {port}\r\nContent-Length: {}", body.len());
        let request = format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}");
        Ok((address.connect(port)?, request.into_bytes()))
    };
    match kind.name {
        "etcd" => {
            let all_keys = r#"{"key": "AA==", "range_end": "AA=="}"#;
            http(&address.client, "POST", "/v3/kv/range", all_keys)
        }
        "rows" => http(&address.client, "GET", "/synod/v1/tables/orders/rows", ""),
        "consul-keys" => {
            http(&address.client, "GET", &format!("/v1/kv/{}?recurse", target.name), "")
        }
        "s3" => http(&address.s3, "GET", &format!("/bucket/{key}"), ""),
        "redis-strings" => Ok((connect_to_redis(address)?.stream, format!("GET {key}\r\n").into())),
        _ => {
            let fetch = encode_request(&fetch_request(&target.name, 0), 11, 1);
            let frame = [&(fetch.len() as u32).to_be_bytes(), &fetch[..]].concat();
            Ok((connect_to_kafka(address, &address.kafka)?.0, frame))
        }
    }
}

fn populate(cluster: &mut Cluster) -> Upkeep {
    if configuration::is_secure() {
        cluster.add_flags(&["--cert-lifetime=18s"]);
    }
    cluster.populate();
    cluster.add_clients(&OVERWRITES);
    let overwriters = cluster.clients.len() - OVERWRITES.len()..;
    in_parallel(&mut cluster.clients[overwriters], |client| {
        client.require_writes(OVERWRITTEN_KEYS + 2)
    });
    // Outboxes and feeds cannot deliver to a full node.
    cluster.verify(0);
    Upkeep::start(cluster)
}

/// Writes until the cluster refuses for several seconds.
fn fill(cluster: &Cluster, kind: &str, bytes: usize) -> Client {
    let mut client = cluster.bulk_client(kind, bytes);
    client.require_writes(1);
    let refusal = (0..3000).find_map(|_| retry(Duration::from_secs(4), || client.write()).err());
    println!("after {} writes: {}", client.acknowledged(), refusal.expect("a refusal").message);
    client
}

fn check_while_full(
    trial: &mut Trial,
    cluster: &mut Cluster,
    upkeep: &mut Upkeep,
    findings: &[&str],
) {
    cluster.nodes[0].require_problem(findings);
    if trial.random.bool() {
        println!("a node crashes");
        assert!(cluster.nodes.iter_mut().all(|node| node.is_running()), "a node has exited");
        cluster.nodes[0].kill();
        cluster.start();
    }
    cluster.verify(0);
    upkeep.check();
    cluster.delete_all_but(2);
    // Each may be refused, and must then have no effect.
    in_parallel(&mut cluster.clients, |client| {
        client.kind.name == "jobs" || client.write().is_ok()
    });
}

/// Deletes the client's data. As in etcd, deleted keys take space until their history is compacted.
fn release(cluster: &mut Cluster, mut client: Client) {
    let address = &cluster.nodes[0].address;
    client.require_data(address);
    eventually("the deletion of the large values", || client.delete_all_but(0));
    eventually("a compaction", || {
        let status = address.post("/v3/kv/range", &serde_json::json!({ "key": "AA==" }))?;
        address.try_cli(&format!("compact {}", status["header"]["revision"].as_str().unwrap()))
    });
    cluster.clients.push(client);
}

/// True in a mount namespace of the test's own. Otherwise it runs the test in one, and returns false.
pub fn has_own_mounts() -> bool {
    const MARKER: &str = "SYNOD_TEST_OWN_MOUNTS";
    if std::env::var_os(MARKER).is_some() {
        return true;
    }
    if let Some((flags, _)) = way_to_mount(tempfile::tempdir().unwrap().path().to_str().unwrap()) {
        let mut unshare = Command::new("unshare");
        unshare.args(flags).arg(std::env::current_exe().unwrap()).env(MARKER, "1");
        assert!(unshare.args(["--exact", &test_name()]).status().unwrap().success());
    }
    false
}

pub struct Tmpfs(PathBuf);

impl Tmpfs {
    pub fn mount(path: PathBuf, options: &str) -> Tmpfs {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", options, "none"]).arg(&path);
        assert!(mount.status().unwrap().success());
        fs::create_dir(path.join("other")).unwrap();
        Tmpfs(path)
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // If this fails, the end of the namespace unmounts it.
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

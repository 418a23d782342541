//! Clients fill the disk with their own data. Writes are rejected while the reserve is intact,
//! reads go on, `synod doctor` says why, and deleting alone lets writes resume.

use std::time::{Duration, Instant};

use synod::client::{ClientError, Kv, RequestError};
use synod::files::Files;
use synod::kv::PutRequest;
use synod::tables::{Scheme, TableError, Tables};
use synod_resp::Reply;
use synod_testkit::load::{remote, runtime};
use synod_testkit::port::Ports;
use synod_testkit::redis::Client;
use synod_testkit::{TIMEOUT, http, succeed, synod, wait_for};

use super::disk_full::{MIB, SmallDisk};

const DISK_MIB: u64 = 240;
pub(super) const RESERVE_BYTES: u64 = 32 * MIB;
const VALUE_BYTES: usize = 250_000;

/// Longer than Redis data stays in memory, after which a node may find that it has space again.
const STEADY: Duration = Duration::from_secs(4);

#[test]
fn keys_fill_a_disk_and_a_compaction_frees_it() {
    let Some((disks, _ports)) = start(&[DISK_MIB]) else { return };
    let (client, runtime) = (disks[0].node.client(), runtime());
    let kv = runtime.block_on(async { remote(std::slice::from_ref(&client)) });
    let mut write = |number: u64| {
        let (key, value) = (format!("k{number}").into(), value(number).into());
        match runtime.block_on(kv.put(PutRequest { key, value, ..PutRequest::default() })) {
            Ok(_) => true,
            Err(ClientError::Request(RequestError::DiskFull | RequestError::TimedOut)) => false,
            Err(error) => panic!("{error}"),
        }
    };
    let written = fill(&disks, &mut write);
    let (_, found) = runtime.block_on(kv.get("k0")).unwrap();
    assert!(found.unwrap().value == value(0));
    succeed(&["del", "k", "--prefix", "--endpoints", &client]);
    let (header, _) = runtime.block_on(kv.get("k0")).unwrap();
    succeed(&["compact", &header.revision.to_string(), "--endpoints", &client]);
    assert_freed(&disks, written, &mut write);
}

#[test]
fn rows_fill_a_disk_and_removing_their_table_frees_it() {
    let Some((disks, _ports)) = start(&[DISK_MIB]) else { return };
    let (client, runtime) = (disks[0].node.client(), runtime());
    let tables = runtime.block_on(async { remote(std::slice::from_ref(&client)) });
    for name in ["old", "new"] {
        runtime.block_on(tables.create_table(name, Scheme::Hash(1))).unwrap();
    }
    let put = |table, number: u64| match runtime.block_on(tables.put_row(
        table,
        format!("k{number}"),
        value(number),
    )) {
        Ok(()) => true,
        Err(TableError::NoRoom | TableError::Unavailable(_) | TableError::Unknown(_)) => false,
        Err(error) => panic!("{error}"),
    };
    let written = fill(&disks, &mut |number| put("old", number));
    succeed(&["put", "k", "v", "--endpoints", &client]);
    assert!(runtime.block_on(tables.get_row("old", "k0")).unwrap().unwrap() == value(0));
    runtime.block_on(tables.delete_row("old", "k0")).unwrap();
    runtime.block_on(tables.remove_table("old")).unwrap();
    assert_freed(&disks, written, &mut |number| put("new", number));
}

#[test]
fn a_file_that_is_larger_than_the_disk_is_refused_and_leaves_nothing() {
    let Some((disks, _ports)) = start(&[DISK_MIB]) else { return };
    let (client, runtime) = (disks[0].node.client(), runtime());
    let files = Files::new(runtime.block_on(async { remote(std::slice::from_ref(&client)) }));
    runtime.block_on(files.put("a", value(0))).unwrap();
    let put = synod(&["files", "put", "/dev/zero", "a", "--endpoints", &client]).output().unwrap();
    let error = String::from_utf8_lossy(&put.stderr);
    assert!(!put.status.success() && error.contains("out of space"), "{error}");
    assert!(runtime.block_on(files.get("a")).unwrap() == value(0));
    let contents = vec![1; 20 * MIB as usize];
    wait_for("free space", TIMEOUT, || runtime.block_on(files.put("b", &contents)).ok());
}

#[test]
fn redis_keys_fill_a_disk_and_flushall_frees_it() {
    fill_with_redis_keys(&[DISK_MIB]);
}

#[test]
fn one_redis_command_does_not_enter_the_reserve() {
    let Some((disks, ports)) = start(&[DISK_MIB]) else { return };
    let mut redis = Client::connect(ports.number(0));
    let mut set = |mib: usize| redis.call(&[b"SET".to_vec(), b"k".to_vec(), vec![1; mib << 20]]);
    assert_eq!(set(8), Reply::OK);
    let refused = set(60);
    assert!(matches!(&refused, Reply::Error(error) if error.starts_with(b"OOM")), "{refused:?}");
    assert_eq!(redis.ask("STRLEN k"), Reply::Int(8 << 20));
    assert!(disks[0].free_bytes() > RESERVE_BYTES && http::is_healthy(&disks[0].node.client()));
}

#[test]
fn a_leader_with_a_large_disk_does_not_fill_the_disks_of_its_majority() {
    fill_with_redis_keys(&[DISK_MIB, DISK_MIB, 4 * DISK_MIB]);
}

fn fill_with_redis_keys(sizes_mib: &[u64]) {
    let Some((disks, ports)) = start(sizes_mib) else { return };
    let mut redis = Client::connect(ports.number(0));
    let mut write = |number: u64| match redis.call(&[
        b"SET".to_vec(),
        format!("k{number}").into(),
        value(number),
    ]) {
        Reply::Error(error) => {
            let code = error.split(|byte| *byte == b' ').next();
            assert!(matches!(code, Some(b"OOM" | b"TRYAGAIN" | b"UNKNOWN")), "{error:?}");
            false
        }
        reply => reply == Reply::OK,
    };
    let written = fill(&disks, &mut write);
    for node in 0..disks.len() as u16 {
        succeed(&["put", "k", "v", "--endpoints", &disks[usize::from(node)].node.client()]);
        assert!(ask(ports.number(node), "GET k0") == Reply::bulk(value(0)));
    }
    assert_eq!(ask(ports.number(0), "DEL k0"), Reply::Int(1));
    assert_eq!(ask(ports.number(0), "FLUSHALL"), Reply::OK);
    assert_freed(&disks, written, &mut write);
}

/// Leadership moves when a disk is full, so a command may have to be sent again.
fn ask(port: u16, line: &str) -> Reply {
    wait_for(line, TIMEOUT, || {
        let reply = Client::connect(port).ask(line);
        let is_busy = matches!(&reply, Reply::Error(error) if error.starts_with(b"TRYAGAIN "));
        (!is_busy).then_some(reply)
    })
}

/// A cluster with disks of these sizes, and its Redis ports.
pub(super) fn start(sizes_mib: &[u64]) -> Option<(Vec<SmallDisk>, Ports)> {
    let (reserve, ports) = (RESERVE_BYTES.to_string(), Ports::claim(sizes_mib.len() as u16));
    let mut disks = Vec::new();
    for (size, number) in sizes_mib.iter().zip(0..) {
        let own = ["--disk-reserve-bytes", &reserve, "--listen-redis", &ports.address(number)];
        disks.push(SmallDisk::mount_for(&format!("n{}", number + 1), *size, &own)?);
    }
    start_cluster(&mut disks);
    Some((disks, ports))
}

pub(super) fn start_cluster(disks: &mut [SmallDisk]) {
    let member = |disk: &SmallDisk| format!("{}={}", disk.node.name, disk.node.peer());
    let members = Vec::from_iter(disks.iter().map(member)).join(",");
    for disk in disks.iter_mut() {
        disk.node.arguments.extend(["--initial-cluster".to_owned(), members.clone()]);
        disk.node.start();
    }
    disks.iter_mut().for_each(|disk| disk.node.wait_ready());
}

/// Writes until the cluster rejects it steadily, and returns the number of values written.
fn fill(disks: &[SmallDisk], write: &mut dyn FnMut(u64) -> bool) -> u64 {
    let (mut written, mut accepted_at) = (0, Instant::now());
    let report = wait_for("the disk to stay full", 3 * TIMEOUT, || {
        while write(written) {
            (written, accepted_at) = (written + 1, Instant::now());
            assert!(disks.iter().all(|disk| disk.free_bytes() >= RESERVE_BYTES / 2), "{written}");
        }
        (accepted_at.elapsed() > STEADY).then_some(())?;
        let doctor = synod(&["doctor", "--endpoints", &disks[0].node.client()]).output().unwrap();
        let report = String::from_utf8_lossy(&doctor.stdout).into_owned();
        (!doctor.status.success() && report.contains("is full")).then_some(report)
    });
    assert!(report.contains("Synod's files take") && report.contains("delete"), "{report}");
    // With several nodes, one of them is full before the others and goes on storing the log.
    assert!(disks.iter().take(2).any(|disk| disk.free_bytes() >= RESERVE_BYTES));
    assert!(written * VALUE_BYTES as u64 > 16 * MIB, "only {written} values fit");
    written
}

/// All nodes become healthy, and a third of the deleted amount can be written again.
fn assert_freed(disks: &[SmallDisk], deleted: u64, write: &mut dyn FnMut(u64) -> bool) {
    let is_healthy = |disk: &SmallDisk| http::is_healthy(&disk.node.client());
    wait_for("the space to be freed", TIMEOUT, || disks.iter().all(is_healthy).then_some(()));
    for number in 0..deleted / 3 {
        wait_for("a write to be accepted", TIMEOUT, || write(number).then_some(()));
    }
}

/// Does not compress.
fn value(number: u64) -> Vec<u8> {
    let mut bytes = vec![0; VALUE_BYTES];
    fastrand::Rng::with_seed(number).fill(&mut bytes);
    bytes
}

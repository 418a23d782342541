//! Bulk data fills a disk: coordination goes on, deleting helps, and a stuck node sends its clients away.

use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod::client::Kv;
use synod::files::Files;
use synod::kv::PutRequest;
use synod::topics::{Record, TopicClient};
use synod_testkit::load::{remote, runtime};
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, http, succeed, synod, wait_for};

use super::disk_filled_by_clients::{RESERVE_BYTES, start, start_cluster};
use super::disk_full::{MIB, SmallDisk};

#[test]
fn a_topic_that_fills_the_disk_stops_no_lock_and_can_be_deleted_without_free_space() {
    let Some((mut disks, _ports)) = start(&[200]) else { return };
    let pid = Pid::from_raw(disks[0].node.process().id().cast_signed()).unwrap();
    let disk = &disks[0];
    run(disk, "topics create logs");
    let (runtime, clients) = (runtime(), [disk.node.client()]);
    runtime.block_on(async {
        let mut producer = TopicClient::new(remote(&clients)).producer("logs").await.unwrap();
        let record = Record { value: Some(vec![7; 500_000].into()), ..Record::default() };
        let flood = async { while producer.send(record.clone()).await.is_ok() {} };
        // The producer retries for a long time, so the refusal is seen in the metrics.
        let full = async {
            let mut full_checks = 0;
            while full_checks < 10 {
                tokio::time::sleep(Duration::from_millis(300)).await;
                full_checks =
                    if has_metric(disk, "synod_disk_bulk_full 1") { full_checks + 1 } else { 0 };
                assert!(has_metric(disk, "synod_disk_full 0"));
            }
        };
        tokio::select! { () = flood => {} () = full => {} }
    });
    wait_for("doctor to name the topic", TIMEOUT, || {
        let doctor = synod(&["doctor", "--endpoints", &disk.node.client()]).output().unwrap();
        let report = String::from_utf8_lossy(&doctor.stdout);
        (report.contains("is full for topics") && report.contains("topic logs (")).then_some(())
    });
    run(disk, "lock leader true");
    run(disk, "services register web 127.0.0.1:1");
    assert!(disk.free_bytes() > RESERVE_BYTES && http::is_healthy(&disk.node.client()));

    // A running node could release its space before the disk is filled, and lose that too.
    kill_process(pid, Signal::STOP).unwrap();
    disk.fill(0);
    kill_process(pid, Signal::CONT).unwrap();
    wait_for("the node to release space", TIMEOUT, || {
        (disk.free_bytes() > RESERVE_BYTES / 4).then_some(())
    });
    let before = disk.free_bytes();
    run(disk, "topics delete logs");
    wait_for("free space", TIMEOUT, || (disk.free_bytes() > before + 8 * MIB).then_some(()));
}

#[test]
fn deleted_topics_give_way_to_new_records_oldest_first() {
    let Some((disks, _ports)) = start(&[400]) else { return };
    let (runtime, clients) = (runtime(), [disks[0].node.client()]);
    let names = Vec::from_iter((0..24).map(|number| format!("logs-{number}")));
    // Together they are larger than the disk.
    for name in &names {
        run(&disks[0], &format!("topics create {name}"));
        runtime.block_on(async {
            let mut producer = TopicClient::new(remote(&clients)).producer(name).await.unwrap();
            let record = Record { value: Some(vec![7; 500_000].into()), ..Record::default() };
            for _ in 0..40 {
                producer.send(record.clone()).await.unwrap();
            }
            producer.flush().await.unwrap();
        });
        run(&disks[0], &format!("topics delete {name}"));
    }
    let list = succeed(&["topics", "list", "--deleted", "--endpoints", &clients[0]]);
    let kept = Vec::from_iter(list.lines().skip(1).filter_map(|line| line.split(' ').next()));
    assert!(!kept.is_empty() && kept == names[names.len() - kept.len()..], "{list}");
}

#[test]
fn a_full_follower_keeps_its_reserve_and_recovers_when_files_are_removed() {
    let Some((disks, _ports)) = start(&[900, 900, 200]) else { return };
    let (small, runtime) = (&disks[2], runtime());
    let files = Files::new(runtime.block_on(async { remote(&[disks[0].node.client()]) }));
    let contents = vec![7; 10 * MIB as usize];
    for number in 0..16 {
        let path = format!("big/{number}");
        // An upload fails while leadership moves away from the full node.
        wait_for("an upload", TIMEOUT, || runtime.block_on(files.put(&path, &contents)).ok());
        assert!(small.free_bytes() >= RESERVE_BYTES);
    }
    wait_for_metric(small, "synod_disk_bulk_full 1");
    run(small, "put k v");
    assert!(
        runtime
            .block_on(async { Files::new(remote(&[small.node.client()])).get("big/15").await })
            .unwrap()
            == contents
    );
    (0..16).for_each(|number| run(small, &format!("files rm big/{number}")));
    wait_for_metric(small, "synod_disk_bulk_full 0");
    let tables = runtime.block_on(async { remote(&[small.node.client()]) });
    wait_for("all replicas to be back and empty", 2 * TIMEOUT, || {
        let overview = runtime.block_on(synod::tables::Tables::overview(&tables)).ok()?;
        (overview.moves().is_empty() && small.segment_count() == 0).then_some(())
    });
}

#[test]
fn a_node_that_cannot_write_does_not_serve_its_outdated_state() {
    let ports = Ports::claim(2);
    let (kafka, gateway) = (ports.address(0), ports.address(1));
    let own =
        ["--disk-reserve-bytes", "0", "--listen-dns", "127.0.0.1:0", "--listen-kafka", &kafka];
    let own = [&own[..], &["--listen-gateway", &gateway]].concat();
    // Without its ballast, the third disk must hold all puts below: in the WAL, the engine and a snapshot.
    let nodes = [("n1", 900, &own[..0]), ("n2", 900, &own[..0]), ("n3", 600, &own[..])];
    let mounted = nodes.map(|(name, size, flags)| SmallDisk::mount_for(name, size, flags));
    let Some(mut disks) = Option::<Vec<_>>::from_iter(mounted) else { return };
    start_cluster(&mut disks);
    let has_address = |output: &str| output.contains("DNS at ") && output.ends_with('\n');
    let output = disks[2].node.process().wait_for_output(has_address);
    let dns = output.split_once("DNS at ").unwrap().1.lines().next().unwrap().to_owned();
    let (stuck, runtime) = (&disks[2], runtime());
    run(stuck, "services register web 127.0.0.1:1");
    run(stuck, "topics create logs");
    let status = |path| http::get(&stuck.node.client(), path).map(|(status, _)| status);
    let serves = || [dns_code(&dns) == 0, has_metadata(&kafka), status(CATALOG) == Some(200)];
    // DNS answers from a copy of the registry, which follows a write with a delay.
    wait_for("the node to serve", TIMEOUT, || (serves() == [true; 3]).then_some(()));
    // The client port of a node stands in for an instance.
    let register =
        format!("services register localhost {} --id a --tag gateway", stuck.node.client());
    wait_for_gateway(&gateway, 404);

    let kv = runtime.block_on(async { remote(&[disks[0].node.client()]) });
    // Enough to use up the preallocated WAL.
    let mut sizes = std::iter::repeat_n(MIB as usize, 80);
    // The node releases space of its own, and may then catch up once more.
    let mut refuses_after_a_write = || {
        stuck.fill(0);
        // It fails while the full node is still the leader.
        let value = vec![7; sizes.next().unwrap_or(1)].into();
        let put = PutRequest { key: "k".into(), value, ..PutRequest::default() };
        wait_for("a put", TIMEOUT, || runtime.block_on(kv.put(put.clone())).ok());
        (dns_code(&dns) == SERVFAIL && serves() == [false; 3] && status(CATALOG) == Some(503))
            .then_some(())
    };
    wait_for("the node to fall behind", 3 * TIMEOUT, &mut refuses_after_a_write);
    assert_eq!(status("/v1/catalog/service/web?stale"), Some(200));
    assert_eq!(status("/health?serializable=true&exclude=NOSPACE"), Some(200));
    wait_for("a new instance to get traffic while the node is behind", 3 * TIMEOUT, || {
        refuses_after_a_write()?;
        run(&disks[0], &register);
        wait_for_gateway(&gateway, 200);
        if serves() == [false; 3] {
            return Some(());
        }
        run(&disks[0], "services deregister a");
        None
    });
    stuck.make_room();
    wait_for("the node to catch up", TIMEOUT, || (serves() == [true; 3]).then_some(()));
    wait_for_gateway(&gateway, 200);
    run(&disks[0], "services drain a --wait=60s");
    wait_for_gateway(&gateway, 503);
}

fn wait_for_gateway(address: &str, status: u16) {
    wait_for(&format!("status {status} from the gateway"), TIMEOUT, || {
        let (mut stream, mut start) = (TcpStream::connect(address).unwrap(), [0; 12]);
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        stream.read_exact(&mut start).unwrap();
        start.ends_with(status.to_string().as_bytes()).then_some(())
    });
}

fn run(disk: &SmallDisk, line: &str) {
    let client = disk.node.client();
    succeed(&Vec::from_iter(["--endpoints", &client].into_iter().chain(line.split(' '))));
}

fn wait_for_metric(disk: &SmallDisk, line: &str) {
    wait_for(line, TIMEOUT, || has_metric(disk, line).then_some(()));
}

fn has_metric(disk: &SmallDisk, line: &str) -> bool {
    http::get(&disk.node.client(), "/metrics")
        .is_some_and(|(_, page)| page.lines().any(|own| own == line))
}

/// The response code of an A query for the service `web`.
fn dns_code(address: &str) -> u8 {
    let (socket, mut answer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let header = [0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    let query = [&header[..], b"\x03web\x07service\x06consul", &[0, 0, 1, 0, 1]].concat();
    socket.send_to(&query, address).unwrap();
    socket.recv(&mut answer).unwrap();
    answer[3] & 0x0f
}

/// Whether the broker responds to a Metadata request of version 0 for all topics.
fn has_metadata(address: &str) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&[0, 0, 0, 14, 0, 3, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0]).unwrap();
    stream.read_exact(&mut [0; 4]).is_ok()
}

const CATALOG: &str = "/v1/catalog/service/web";
const SERVFAIL: u8 = 2;

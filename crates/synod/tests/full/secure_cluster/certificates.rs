//! A user's certificate ends with that user, on every port and after a restore.

use std::io::{Read, Write};
use std::net::TcpStream;

use rustls::{ClientConnection, StreamOwned};
use synod_client::tls::{Tls, Trust, certified_key, server_name};
use synod_testkit::TIMEOUT;
use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use tempfile::TempDir;

use super::nodes::{path, ready, run_anonymously, succeed};

type Stream = StreamOwned<ClientConnection, TcpStream>;

fn connect(address: &str, file: &str) -> Stream {
    let pem = std::fs::read(file).unwrap();
    let identity = certified_key(&pem, &pem).unwrap();
    let config = Tls::new(&Trust::Anybody, Some(identity)).unwrap().config(&[]);
    let session = ClientConnection::new(config, server_name(address).unwrap()).unwrap();
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    StreamOwned::new(session, socket)
}

/// Whether the response starts with these bytes. A port may also refuse by closing the connection.
fn answers(stream: &mut Stream, request: &[u8], start: &[u8]) -> bool {
    let mut response = [0; 4096];
    let read = stream.write_all(request).and_then(|()| stream.read(&mut response));
    read.is_ok_and(|length| response[..length].starts_with(start))
}

fn writes_redis_key(stream: &mut Stream) -> bool {
    answers(stream, b"SET a 1\r\n", b"+OK")
}

/// Asks for Metadata in version 4, without topics.
fn gets_kafka_metadata(stream: &mut Stream) -> bool {
    answers(stream, b"\0\0\0\x0f\0\x03\0\x04\0\0\0\x01\xff\xff\0\0\0\0\0", b"\0\0")
}

fn writes_key(node: &Node, file: &str) -> bool {
    run_anonymously(node, &format!("put a 1 --cert {file} --key {file}")).status.success()
}

#[test]
fn a_certificate_does_not_log_in_as_a_later_user_of_its_name() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(2));
    let (root, redis, kafka) = (folder.path().display(), ports.address(0), ports.address(1));
    let flags = format!(
        "--client-cert-ports client,redis,kafka --listen-redis {redis} --listen-kafka {kafka}"
    );
    let mut node = ready("n1", folder.path(), &format!("--secure {flags}"));
    succeed(&node, "roles create shop");
    succeed(&node, "roles grant shop readwrite key a");
    succeed(&node, "roles grant shop readwrite redis-key a");
    let create = |node: &Node, file: &str| {
        let file = format!("{root}/{file}.pem");
        succeed(node, "users create shop --role shop --no-password");
        succeed(node, &format!("certificates create shop {file}"));
        file
    };
    let logs_in = |node: &Node, file: &str| {
        let (mut redis, mut kafka) = (connect(&redis, file), connect(&kafka, file));
        [writes_key(node, file), writes_redis_key(&mut redis), gets_kafka_metadata(&mut kafka)]
    };

    let first = create(&node, "first");
    assert_eq!(logs_in(&node, &first), [true; 3]);
    let (mut open_redis, mut open_kafka) = (connect(&redis, &first), connect(&kafka, &first));
    assert!(writes_redis_key(&mut open_redis) && gets_kafka_metadata(&mut open_kafka));
    succeed(&node, "users delete shop");
    let second = create(&node, "second");
    assert_eq!(logs_in(&node, &first), [false; 3]);
    assert_eq!(logs_in(&node, &second), [true; 3]);
    assert!(!writes_redis_key(&mut open_redis) && !gets_kafka_metadata(&mut open_kafka));

    succeed(&node, &format!("backups create {root}/backups"));
    let mut restored = Node::new("new", folder.path());
    let member = format!("--name new --initial-cluster new={}", restored.peer());
    succeed(&node, &format!("backups restore {root}/backups --data {root}/new {member}"));
    succeed(&node, "users delete shop");
    let after_backup = create(&node, "after-backup");
    node.kill();
    let flags = format!("--authority-key {} {flags}", path(&node, "authority.key"));
    restored.arguments = flags.split_whitespace().map(String::from).collect();
    restored.start();
    restored.wait_ready();
    assert_eq!([&first, &second].map(|file| writes_key(&restored, file)), [false, true]);
    succeed(&restored, "users delete shop");
    let third = create(&restored, "third");
    let files = [&first, &second, &after_backup, &third];
    assert_eq!(files.map(|file| writes_key(&restored, file)), [false, false, false, true]);
}

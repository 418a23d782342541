//! A write and a read on each port that `synod up` opens.

use std::net::{SocketAddr, UdpSocket};

use synod::topics::kafka::Record;
use synod::topics::kafka::batch::BatchEncoder;
use synod_mysql_shards::ShardUrl;
use synod_testkit::kafka_connection::Connection;
use synod_testkit::load::runtime;
use synod_testkit::redis::{Client, text};
use synod_testkit::{TIMEOUT, http, succeed, wait_for};

use crate::up::Up;

#[test]
fn etcd_reads_over_grpc_what_was_put_as_json() {
    let mut up = Up::start();
    let address = up.address("clients");
    request(&address, "POST", "/v3/kv/put", r#"{"key": "a2V5", "value": "aGVsbG8="}"#);
    assert_eq!(succeed(&["get", "key", "--endpoints", &address]), "key\nhello\n");
}

#[test]
fn redis_counts() {
    let mut up = Up::start();
    let address: SocketAddr = up.address("Redis's protocol").parse().unwrap();
    let mut client = Client::connect(address.port());
    assert_eq!(text(&client.call_until_executed(&["INCR", "visitors"])), "1");
    assert_eq!(text(&client.call_until_executed(&["GET", "visitors"])), "1");
}

#[test]
fn kafka_fetches_what_was_produced() {
    let mut up = Up::start();
    let mut connection = Connection::open(&up.address("Kafka's protocol"));
    connection.create("orders", "").unwrap();
    assert_eq!(connection.offset("orders", -1), 0);
    let records = [Record { value: Some("lamp".into()), timestamp: -1, ..Record::default() }];
    assert_eq!(connection.produce("orders", BatchEncoder::default().encode(&records)), Ok(0));
    assert_eq!(connection.read("orders", 0).unwrap(), records);
}

#[test]
fn s3_lists_and_returns_an_object() {
    let mut up = Up::start();
    let address = up.address("S3's API");
    request(&address, "PUT", "/notes", "");
    request(&address, "PUT", "/notes/first", "hello");
    assert_eq!(request(&address, "GET", "/notes/first", ""), "hello");
    assert!(request(&address, "GET", "/notes?list-type=2", "").contains("<Key>first</Key>"));
}

#[test]
fn consul_registers_a_service_that_dns_resolves() {
    let mut up = Up::start();
    let address = up.address("Consul's API");
    let service = r#"{"Name": "web", "Address": "127.0.0.7", "Port": 8001}"#;
    request(&address, "PUT", "/v1/agent/service/register", service);
    assert!(request(&address, "GET", "/v1/catalog/service/web?consistent", "").contains("8001"));

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(up.address("DNS")).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    wait_for("the A record", TIMEOUT, || {
        socket.send(b"id\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x01\0\x01").unwrap();
        let mut answer = [0; 512];
        let length = socket.recv(&mut answer).unwrap();
        answer[..length].ends_with(&[127, 0, 0, 7]).then_some(())
    });
}

/// Statements need a MySQL server as a shard, which the gate installs.
#[test]
fn mysql_answers_a_login_with_how_to_add_the_first_shard() {
    let mut up = Up::start();
    let url = format!("mysql://root@{}/shop", up.address("MySQL's protocol"));
    let url = ShardUrl::parse(&url).unwrap();
    let login = synod_mysql_shards::Connection::open_with(&url, url.address.clone(), 0);
    let error = runtime().block_on(login).err().unwrap().to_string();
    assert!(error.contains("synod sql add-shard"), "{error}");
}

/// The body of a response that must be a success.
fn request(address: &str, method: &str, path: &str, body: &str) -> String {
    let (status, body) = http::send(address, method, path, body).unwrap();
    assert_eq!(status, 200, "{method} {path}: {body}");
    body
}

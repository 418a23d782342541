//! Clients that announce large messages and send them slowly cost only what they have sent, on every port.

use std::io::Read;
use std::thread::sleep;
use std::time::Duration;

use synod::topics::kafka::messages::ProduceRequest;
use synod::topics::kafka::{Request, encode_request};
use synod_testkit::kafka::Brokers;
use synod_testkit::kafka_connection::produce_request;
use synod_testkit::s3_port::S3Cluster;

use super::*;

/// Sends the start of each request at 50 KB/s for `seconds`, and then the rest. Returns each reply's start.
fn send_slowly(node: &Node, address: &str, requests: &[Vec<u8>], seconds: usize) -> Vec<String> {
    let mut clients = Vec::from_iter(requests.iter().map(|request| {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        (stream, &request[..])
    }));
    for _ in 0..5 * seconds {
        for (stream, rest) in &mut clients {
            stream.write_all(rest.split_off(..10_000).unwrap()).unwrap();
        }
        sleep(Duration::from_millis(200));
    }
    assert_eq!(metric(node, "synod_memory_waits_total"), 0);
    assert!(metric(node, USED) < 16 << 20);
    let finish = |(mut stream, rest): (TcpStream, &[u8])| {
        let mut reply = [0; 100];
        stream.write_all(rest).unwrap();
        let length = stream.read(&mut reply).unwrap();
        String::from_utf8_lossy(&reply[..length]).into_owned()
    };
    let replies = Vec::from_iter(clients.into_iter().map(finish));
    assert_eq!(metric(node, "synod_memory_evictions_total"), 0);
    wait_for("the memory to be freed", TIMEOUT, || (metric(node, USED) < 1 << 20).then_some(()));
    replies
}

fn text(seed: usize, length: usize) -> String {
    let mut random = fastrand::Rng::with_seed(seed as u64);
    String::from_iter((0..length).map(|_| random.alphanumeric()))
}

fn request(line: &str, headers: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("{line} HTTP/1.1\r\nHost: 127.0.0.1\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
        .into()
}

/// Together they send more than the share before any of them has a whole chunk.
#[test]
fn puts_parts_and_forms_on_the_s3_port_finish_unchanged() {
    let s3 = S3Cluster::start_with(1, false, BUDGET);
    let (node, address) = (&s3.cluster.nodes[0], s3.endpoint(0).replace("http://", ""));
    let call = |method, path: &str, body: &str| http::send(&address, method, path, body).unwrap();
    assert_eq!(call("PUT", "/media", "").0, 200);
    let (_, created) = call("POST", "/media/parts?uploads", "");
    let id = created.split("<UploadId>").nth(1).unwrap().split('<').next().unwrap();
    let contents = text(1, 1_200_000);
    let requests = Vec::from_iter((1..=90).map(|number| match number % 3 {
        0 => request(&format!("PUT /media/{number}"), "", &contents),
        1 => request(&format!("PUT /media/parts?partNumber={number}&uploadId={id}"), "", &contents),
        _ => {
            let field = "--b\r\nContent-Disposition: form-data; name=";
            let key = format!("{field}\"key\"\r\n\r\n{number}\r\n");
            let file = format!("{field}\"file\"; filename=\"a\"\r\n\r\n{contents}\r\n--b--\r\n");
            let kind = "Content-Type: multipart/form-data; boundary=b\r\n";
            request("POST /media", kind, &(key + &file))
        }
    }));
    for reply in send_slowly(node, &address, &requests, 8) {
        assert!(reply.starts_with("HTTP/1.1 20"), "{reply}");
    }
    for number in (1..=90).filter(|number| number % 3 != 1) {
        assert!(call("GET", &format!("/media/{number}"), "") == (200, contents.clone()));
    }
    let (_, parts) = call("GET", &format!("/media/parts?uploadId={id}"), "");
    assert_eq!(parts.matches("<Size>1200000</Size>").count(), 30);
}

#[test]
fn files_on_the_client_port_finish_unchanged() {
    let cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &cluster.nodes[0]);
    let file = |number| (format!("/synod/v1/files/{number}"), text(number, 2_200_000));
    let files = Vec::from_iter((0..20).map(file));
    let put = |(path, contents): &(String, String)| request(&format!("PUT {path}"), "", contents);
    for reply in send_slowly(node, &address, &Vec::from_iter(files.iter().map(put)), 4) {
        assert!(reply.starts_with("HTTP/1.1 201"), "{reply}");
    }
    for (path, contents) in files {
        assert!(http::send(&address, "GET", &path, "") == Some((200, contents)));
    }
}

#[test]
fn redis_commands_finish() {
    let nodes = Nodes::start_with(1, BUDGET);
    talk(&mut nodes.client(0), "set k 1 -> OK");
    let set = format!("*3\r\n$3\r\nset\r\n$1\r\nk\r\n$3000000\r\n{}\r\n", text(1, 3_000_000));
    let replies = send_slowly(&nodes.nodes[0], &nodes.address(0), &vec![set.into(); 20], 8);
    assert_eq!(replies, ["+OK\r\n"; 20]);
}

#[test]
fn kafka_requests_are_answered() {
    let brokers = Brokers::start(1, BUDGET);
    // The records are invalid, which the broker finds only when it has the whole request.
    let produce = produce_request("orders", vec![0; 3_000_000].into());
    let produce = encode_request(&produce, ProduceRequest::API.max_version, 1);
    let frames = vec![[&(produce.len() as u32).to_be_bytes(), &produce[..]].concat(); 20];
    for reply in send_slowly(&brokers.cluster.nodes[0], &brokers.addresses[0], &frames, 8) {
        assert!(reply.contains("orders"), "{reply:?}");
    }
}

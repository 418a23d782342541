//! Downloads and uploads of files.

use std::io::Read;

use super::*;

#[test]
fn stalled_transfers_stay_within_the_budget_and_others_complete() {
    let mut cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &mut cluster.nodes[0]);
    let (path, contents) = ("/synod/v1/files/video", "0123456789a".repeat(2 << 20));
    assert_eq!(http::send(&address, "PUT", path, &contents).unwrap().0, 201);
    let head = format!("{path} HTTP/1.1\r\nHost: {address}\r\n");
    check_stalled_clients(node, &address, format!("GET {head}\r\n").as_bytes());

    // Together they are larger than the share, and they give up their memory without being disconnected.
    let upload = format!("PUT {head}Content-Length: 1000001\r\n\r\n{}", &contents[..1_000_000]);
    let uploads = [(); 40].map(|()| {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.write_all(upload.as_bytes()).unwrap();
        stream
    });
    wait_for("the memory to be freed", TIMEOUT, || (metric(node, USED) < 1 << 20).then_some(()));
    assert!(http::send(&address, "GET", path, "") == Some((200, contents)));
    for mut stream in uploads {
        let mut status = [0; 12];
        stream.write_all(b"!").and_then(|()| stream.read_exact(&mut status)).unwrap();
        assert_eq!(&status, b"HTTP/1.1 201");
    }
}

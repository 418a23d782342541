//! Downloads and uploads of files.

use super::*;

#[test]
fn stalled_transfers_stay_within_the_budget_and_others_complete() {
    let mut cluster = Cluster::start_with(1, BUDGET);
    let (address, node) = (cluster.endpoints(), &mut cluster.nodes[0]);
    let (path, contents) = ("/synod/v1/files/video", "0123456789a".repeat(2 << 20));
    assert_eq!(http::send(&address, "PUT", path, &contents).unwrap().0, 201);
    let head = format!("{path} HTTP/1.1\r\nHost: {address}\r\n");
    check_stalled_clients(node, &address, format!("GET {head}\r\n").as_bytes());

    let upload = format!("PUT {head}Content-Length: 100000000\r\n\r\nstart");
    let _uploads = [(); 8].map(|()| stalled_client(&address, upload.as_bytes()));
    wait_for("a full share", TIMEOUT, || (metric(node, "synod_memory_waiting") > 0).then_some(()));
    assert!(http::send(&address, "GET", path, "") == Some((200, contents)));
}

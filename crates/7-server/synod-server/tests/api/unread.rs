//! A client that asks for a lot and does not read: it costs no memory, holds up nobody, and gets all of it
//! when it reads at last.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use prost::Message;
use synod_client::{Embedded, Kv};
use synod_node::Request;
use synod_proto::etcdserverpb as pb;
use synod_server::{Server, ServerOptions};
use synod_state::kv::{Command, KeyRange, PutRequest};

const KEYS: usize = 48;
const VALUE_BYTES: usize = 1024 * 1024;
const ASKED: usize = 100;

#[tokio::test]
async fn a_hundred_large_answers_that_nobody_reads_cost_little_and_are_whole_in_the_end() {
    // The memory of the whole process is measured.
    if !synod_testkit::is_alone_in_process() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(ServerOptions::new(folder.path(), "n1")).unwrap();
    assert!(server.wait_ready(Duration::from_secs(30)));
    let kv = Embedded::new(server.node().clone());
    put_all(&kv, 1).await;

    let mut client = connect(&server).await;
    let before = resident_bytes();
    let mut unread = Vec::new();
    for _ in 0..ASKED {
        unread.push(ask_for_everything(&mut client).await);
    }
    let last = unread.pop().unwrap().await.unwrap();
    // Others go on, and even take away what is being read.
    let revision = put_all(&kv, 2).await;
    server.node().request(Request::Write(Command::Compact { revision })).await.unwrap();
    let grown = resident_bytes().saturating_sub(before);
    assert!(grown < 300 << 20, "{} MiB more for answers that nobody reads", grown >> 20);

    let mut body = last.into_body();
    drop((unread, client));
    let mut message = BytesMut::new();
    while let Some(data) = body.data().await {
        let data = data.unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        message.put(data);
    }
    let trailers = body.trailers().await.unwrap().unwrap();
    assert_eq!(trailers["grpc-status"], "0");
    let answer = pb::RangeResponse::decode(&message[5..]).unwrap();
    assert_eq!((answer.kvs.len(), answer.count, answer.more), (KEYS, KEYS as i64, false));
    assert!(answer.kvs.iter().all(|kv| kv.value.len() == VALUE_BYTES && kv.value[0] == 1));
    server.stop().unwrap();
}

async fn put_all(kv: &Embedded, with: u8) -> synod_base::Revision {
    let mut revision = synod_base::Revision(0);
    for number in 0..KEYS {
        let key = format!("k{number:02}").into();
        let put = PutRequest { key, value: vec![with; VALUE_BYTES].into(), ..Default::default() };
        revision = kv.put(put).await.unwrap().0.revision;
    }
    revision
}

async fn connect(server: &Server) -> SendRequest<Bytes> {
    let address = server.info().client_addresses[0];
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    // By default, h2 ends a connection on which about a hundred small frames are unread.
    let handshake = h2::client::Builder::new().data_frame_budget(1 << 24).handshake(stream);
    let (client, connection) = handshake.await.unwrap();
    tokio::spawn(async move { eprintln!("the connection has ended: {:?}", connection.await) });
    client
}

async fn ask_for_everything(client: &mut SendRequest<Bytes>) -> ResponseFuture {
    let KeyRange { key, range_end } = KeyRange::prefix("k");
    let message = pb::RangeRequest { key, range_end, ..Default::default() }.encode_to_vec();
    let mut frame = BytesMut::new();
    frame.put_u8(0);
    frame.put_u32(message.len() as u32);
    frame.put(&message[..]);
    let request = hyper::Request::post("http://synod/etcdserverpb.KV/Range")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .unwrap();
    std::future::poll_fn(|context| client.poll_ready(context)).await.unwrap();
    let (answer, mut body) = client.send_request(request, false).unwrap();
    body.send_data(frame.freeze(), true).unwrap();
    answer
}

fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().strip_suffix(" kB").unwrap().parse::<u64>().unwrap() * 1024
}

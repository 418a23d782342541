//! One server, real sockets and disk, through its own ports: gRPC and plain HTTP.
// Helpers beside the tests may unwrap, too.

use std::net::TcpListener;

use std::time::Duration;

use crate::common::{PATIENCE, get, http_get, kv_client, lone_server, put};
use synod_api::etcd::API_VERSION;
use synod_base::checksum::crc32c;
use synod_base::{Encoder, Revision};
use synod_client::mirror::{Mirror, Records};
use synod_proto::etcdserverpb::kv_client::KvClient;
use synod_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcdserverpb::{AlarmRequest, CompactionRequest, RangeRequest};
use synod_request::kv::{Event, KeyRange, KeyValue};
use synod_server::{FolderError, KeepHistory, Server, ServerError, ServerOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Channel;

#[tokio::test]
async fn what_was_put_is_there_and_still_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let info = server.info().clone();
    let mut kv = kv_client(&server).await;
    put(&mut kv, "a", "1").await;
    assert_eq!(get(&mut kv, "a").await.as_deref(), Some("1"));
    server.stop().unwrap();
    let server = lone_server(dir.path());
    assert_eq!((server.info().node, server.info().cluster), (info.node, info.cluster));
    let mut kv = kv_client(&server).await;
    assert_eq!(get(&mut kv, "a").await.as_deref(), Some("1"));
    assert_eq!(get(&mut kv, "b").await, None);
}

#[tokio::test]
async fn history_goes_once_it_is_older_than_it_is_to_be_kept() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.keep_history = Some(KeepHistory::For(Duration::from_secs(1)));
    let server = Server::start(options).unwrap();
    assert!(server.wait_ready(PATIENCE));
    let mut kv = kv_client(&server).await;
    put(&mut kv, "a", "1").await;
    put(&mut kv, "a", "2").await;
    let before = RangeRequest { key: "a".into(), revision: 2, ..RangeRequest::default() };
    let refused = async {
        loop {
            match kv.range(before.clone()).await {
                Err(refused) => return refused,
                Ok(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    let refused = timeout(PATIENCE, refused).await.unwrap();
    assert!(refused.message().contains("has been compacted"), "{refused:?}");
    assert_eq!(get(&mut kv, "a").await.as_deref(), Some("2"));
}

#[tokio::test]
async fn health_version_and_metrics_are_on_the_client_port() {
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let at = server.info().client_addresses[0];
    put(&mut kv_client(&server).await, "a", "1").await;
    let healthy = (200, r#"{"health":"true","reason":""}"#.to_owned());
    assert_eq!(http_get(at, "/health").await, healthy);
    assert_eq!(http_get(at, "/health?serializable=true").await, healthy);
    assert_eq!(http_get(at, "/livez").await, (200, "ok\n".to_owned()));
    assert_eq!(http_get(at, "/readyz").await, (200, "ok\n".to_owned()));
    let (status, version) = http_get(at, "/version").await;
    assert_eq!(status, 200);
    let etcds = format!(r#"{{"etcdserver":"{API_VERSION}","etcdcluster":"3.6.0","synod":"#);
    assert!(version.starts_with(&etcds), "{version}");
    let (status, metrics) = http_get(at, "/metrics").await;
    assert_eq!(status, 200);
    for line in ["synod_keys 1", "synod_revision 2", "synod_has_leader 1", "synod_is_leader 1"] {
        assert!(metrics.lines().any(|l| l == line), "{line} is not in\n{metrics}");
    }
    assert_eq!(http_get(at, "/nothing").await.0, 404);
}

#[tokio::test]
async fn a_folder_with_less_room_than_the_reserve_serves_reads_only() {
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    put(&mut kv_client(&server).await, "a", "1").await;
    server.stop().unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.disk_reserve_bytes = u64::MAX;
    let server = Server::start(options).unwrap();
    assert!(server.wait_ready(PATIENCE));
    let mut kv = kv_client(&server).await;
    let refused = crate::common::try_put(&mut kv, "a", "2").await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::ResourceExhausted, "{refused:?}");
    assert_eq!(get(&mut kv, "a").await.as_deref(), Some("1"));
    let at = server.info().client_addresses[0];
    let full = (503, r#"{"health":"false","reason":"ALARM NOSPACE"}"#.to_owned());
    assert_eq!(http_get(at, "/health").await, full);
    assert_eq!(http_get(at, "/health?exclude=NOSPACE").await.0, 200);
}

#[tokio::test]
async fn a_quota_refuses_writes_until_history_is_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.rules.quota_bytes = Some(10_000);
    let server = Server::start(options).unwrap();
    assert!(server.wait_ready(PATIENCE));
    let mut kv = kv_client(&server).await;
    let value = "v".repeat(1_000);
    let mut puts = 0;
    let refused = loop {
        match crate::common::try_put(&mut kv, "a", &value).await {
            Ok(()) => puts += 1,
            Err(refused) => break refused,
        }
    };
    assert_eq!((puts, refused.code()), (10, tonic::Code::ResourceExhausted), "{refused:?}");
    let at = server.info().client_addresses[0];
    let mut maintenance = MaintenanceClient::connect(format!("http://{at}")).await.unwrap();
    let mut alarms = async |action| {
        let request = AlarmRequest { action, ..AlarmRequest::default() };
        maintenance.alarm(request).await.unwrap().into_inner().alarms.len()
    };
    // Listed, cleared, and raised by the next write that is refused.
    assert_eq!([alarms(0).await, alarms(2).await, alarms(0).await], [1, 1, 0]);
    assert!(crate::common::try_put(&mut kv, "a", &value).await.is_err());
    assert_eq!((alarms(0).await, http_get(at, "/health").await.0), (1, 503));
    let newest = CompactionRequest { revision: 11, physical: true };
    kv.compact(newest).await.unwrap();
    let again = async { while crate::common::try_put(&mut kv, "a", &value).await.is_err() {} };
    timeout(PATIENCE, again).await.unwrap();
    assert_eq!((alarms(0).await, http_get(at, "/health").await.0), (0, 200));
}

#[tokio::test]
async fn tools_can_ask_for_the_schema() {
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
    use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let address = format!("http://{}", server.info().client_addresses[0]);
    let channel = Channel::from_shared(address).unwrap().connect().await.unwrap();
    let mut client = ServerReflectionClient::new(channel);
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let question = ServerReflectionRequest { message_request, ..Default::default() };
    let answers = client.server_reflection_info(tokio_stream::iter([question])).await.unwrap();
    let answer = answers.into_inner().message().await.unwrap().unwrap();
    let ServerReflectionResponse { message_response, .. } = answer;
    let Some(MessageResponse::ListServicesResponse(services)) = message_response else {
        panic!("{message_response:?}");
    };
    assert!(services.service.iter().any(|service| service.name == "etcdserverpb.KV"));
}

#[tokio::test]
async fn a_client_that_connects_and_says_nothing_whole_is_disconnected() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.first_request_timeout = Duration::from_millis(50);
    let server = Server::start(options).unwrap();
    assert!(server.wait_ready(PATIENCE));
    for begun in ["", "GET /he", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let mut stream = TcpStream::connect(server.info().client_addresses[0]).await.unwrap();
        stream.write_all(begun.as_bytes()).await.unwrap();
        let mut rest = Vec::new();
        let ended = timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
        assert!(ended.is_ok(), "still open after {begun:?}");
    }
    put(&mut kv_client(&server).await, "a", "1").await;
}

/// HTTP/2's preface, with empty settings.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const GOAWAY: u8 = 7;

#[tokio::test]
async fn a_client_that_has_greeted_may_ask_later_and_hears_when_the_server_goes() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.first_request_timeout = Duration::from_millis(50);
    let server = Server::start(options).unwrap();
    assert!(server.wait_ready(PATIENCE));
    let address = server.info().client_addresses[0];
    let mut waiting = TcpStream::connect(address).await.unwrap();
    waiting.write_all(GREETING).await.unwrap();
    let (mut asking, connection) =
        h2::client::handshake(TcpStream::connect(address).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    // When one that came later has been closed, the time of these is over, too.
    let mut silent = TcpStream::connect(address).await.unwrap();
    timeout(PATIENCE, silent.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
    let request = hyper::Request::get(format!("http://{address}/livez")).body(()).unwrap();
    let (answer, _) = asking.send_request(request, true).unwrap();
    assert_eq!(answer.await.unwrap().status(), 200);

    server.stop().unwrap();
    let mut received = Vec::new();
    timeout(PATIENCE, waiting.read_to_end(&mut received)).await.unwrap().unwrap();
    let mut kinds = Vec::new();
    while let [a, b, c, kind, ..] = received[..] {
        kinds.push(kind);
        received.drain(..9 + u32::from_be_bytes([0, a, b, c]) as usize);
    }
    assert!(kinds.contains(&GOAWAY), "{kinds:?}");
}

#[tokio::test]
async fn a_message_that_is_too_long_is_refused_while_it_is_being_sent_and_its_client_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let mut kv = kv_client(&server).await;
    for mebibytes in [3, 9] {
        let long = "v".repeat(mebibytes << 20);
        let refused = crate::common::try_put(&mut kv, "a", &long).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted, "{refused:?}");
    }
    put(&mut kv, "a", "1").await;
}

#[tokio::test]
async fn one_connection_too_many_is_closed_and_a_place_is_free_again_when_one_leaves() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.max_client_connections = 1;
    let server = Server::start(options).unwrap();
    assert!(server.wait_ready(PATIENCE));
    let mut kv = kv_client(&server).await;
    put(&mut kv, "a", "1").await;
    let mut stream = TcpStream::connect(server.info().client_addresses[0]).await.unwrap();
    let mut rest = Vec::new();
    let ended = timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
    assert!(ended.is_ok() && rest.is_empty());
    put(&mut kv, "a", "2").await;
    drop(kv);
    let free = async {
        loop {
            let address = format!("http://{}", server.info().client_addresses[0]);
            let Ok(mut kv) = KvClient::connect(address).await else { continue };
            if crate::common::try_put(&mut kv, "a", "3").await.is_ok() {
                return;
            }
        }
    };
    timeout(PATIENCE, free).await.expect("the place is free again");
}

#[tokio::test]
async fn nonsense_from_a_greeted_peer_ends_its_connection_and_harms_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let mut hello = Encoder::new();
    hello.u32(u32::from_le_bytes(*b"SYNO")).u32(1).u8(0);
    hello.u64(server.info().cluster.0).u64(99).u64(server.info().node.0).str("127.0.0.1:1");
    let mut stream = TcpStream::connect(server.info().peer_addresses[0]).await.unwrap();
    for body in [hello.into_vec(), vec![0xfe; 300]] {
        let mut frame = Encoder::new();
        frame.u32(u32::try_from(body.len()).unwrap()).u32(crc32c(&body)).raw(&body);
        stream.write_all(&frame.into_vec()).await.unwrap();
    }
    let mut rest = Vec::new();
    let ended = timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
    assert!(ended.is_ok(), "the connection is still open");
    put(&mut kv_client(&server).await, "a", "1").await;
}

#[test]
fn what_is_taken_or_does_not_fit_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let again = Server::start(ServerOptions::new(dir.path(), "n1"));
    assert!(matches!(again, Err(ServerError::Folder(FolderError::Locked { .. }))));
    drop(server);

    let other_name = Server::start(ServerOptions::new(dir.path(), "n2"));
    assert!(matches!(other_name, Err(ServerError::Folder(FolderError::OtherName { .. }))));
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.cluster_token = "another".into();
    let other_cluster = Server::start(options);
    assert!(matches!(other_cluster, Err(ServerError::Folder(FolderError::OtherCluster { .. }))));

    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut options = ServerOptions::new(dir.path(), "n1");
    options.listen_client = vec![taken.local_addr().unwrap().to_string()];
    let refused = Server::start(options);
    assert!(matches!(refused, Err(ServerError::AddressInUse { .. })));

    let mut options = ServerOptions::new(dir.path(), "n1");
    options.listen_peer = vec!["0.0.0.0:0".into()];
    let refused = Server::start(options);
    assert!(matches!(refused, Err(ServerError::Options(_))), "{refused:?}");
}

#[tokio::test]
async fn a_mirror_that_has_skipped_ahead_never_goes_back() {
    #[derive(Default)]
    struct Values(Vec<bytes::Bytes>);
    impl Records for Values {
        fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
            Values(keys.into_iter().map(|kv| kv.value).collect())
        }
        fn apply(&mut self, event: Event) {
            self.0.push(event.kv.value);
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let server = lone_server(dir.path());
    let (mut kv, local) =
        (kv_client(&server).await, synod_client::Embedded::new(server.node().clone()));
    let mirror = Mirror::<Values>::open(&local, KeyRange::one("a")).await.unwrap();
    let now = synod_client::Kv::get(&local, "a").await.unwrap().0.revision;
    let keys = ["a", "b"].map(|key| KeyValue {
        key: key.into(),
        value: "2".into(),
        ..KeyValue::default()
    });
    mirror.skip_to(now.next().next(), &keys);
    mirror.skip_to(now.next(), &[]);
    for value in ["1", "2", "3"] {
        put(&mut kv, "a", value).await;
    }
    mirror.catch_up(&local).await.unwrap();
    assert_eq!(mirror.read(|values| values.0.clone()), ["2", "3"]);
}

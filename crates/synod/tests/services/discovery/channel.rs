//! The channel, against instances that misbehave on request.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use http_body_util::{BodyExt, Full};
use synod::client::Remote;
use synod::registry::{Instance, Registry, RegistryError};
use synod::rpc::{Balance, Channel, ChannelOptions};
use tonic::body::Body;
use tonic::codegen::{Bytes, Service};
use tonic::{Code, Status};

use super::{in_time, remote};
use synod_testkit::TIMEOUT;
use synod_testkit::cluster::Cluster;
use synod_testkit::port::Ports;

/// Of each call that has arrived: where, and its timeout.
type Log = Arc<Mutex<Vec<(&'static str, Option<Duration>)>>>;

/// Its zone is its id. The one called `sick` answers by the path; the others say who they are, and the body.
async fn serve(registry: &Registry<Remote>, id: &'static str, capacity: u32, log: &Log) {
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let plain = Instance::new("web", &socket.local_addr().unwrap().to_string()).unwrap();
    let log = log.clone();
    let answer = async move |request: Request| -> Response {
        let (head, body) = request.into_parts();
        let timeout = head.headers.get("grpc-timeout");
        let timeout = timeout.and_then(|text| synod_base::grpc_timeout::read(text.as_bytes()));
        log.lock().unwrap().push((id, timeout));
        let body = body.collect().await.unwrap().to_bytes();
        let streamed = |piece: Option<Result<Bytes, Status>>| {
            let pieces = futures_util::StreamExt::chain(stream::iter(piece), stream::pending());
            axum::body::Body::from_stream(pieces).into_response()
        };
        match (id, head.uri.path()) {
            ("sick", "/busy") => ([("grpc-status", "14")], "busy").into_response(),
            ("sick", "/breaks") => streamed(Some(Err(Status::internal("")))),
            ("sick", "/endless") => streamed(None),
            ("sick", "/silent") => std::future::pending().await,
            _ => [id.as_bytes(), &body].concat().into_response(),
        }
    };
    tokio::spawn(axum::serve(socket, axum::Router::new().fallback(answer)).into_future());
    let instance = Instance { id: id.into(), zone: id.into(), capacity, ..plain };
    registry.register(&instance).await.unwrap();
}

fn request(path: &str, body: &str) -> Request<Body> {
    let body = Body::new(Full::new(Bytes::from(body.to_owned())));
    Request::post(path).header("user", path).body(body).unwrap()
}

async fn ask(channel: &Channel, request: Request<Body>) -> Result<String, Code> {
    let answer = async { channel.clone().call(request).await?.collect().await };
    let answer = in_time("an answer", answer).await.map_err(|status| status.code())?;
    Ok(String::from_utf8(answer.to_bytes().into()).unwrap())
}

async fn open(registry: &Registry<Remote>, zone: &str, options: ChannelOptions) -> Channel {
    let options = ChannelOptions { zone: Some(zone.into()), ..options };
    Channel::open(registry, "web", options).await.unwrap()
}

#[tokio::test]
async fn a_call_is_sent_again_only_if_it_was_not_begun_or_is_idempotent() {
    let (cluster, log, closed) = (Cluster::start(1), Log::default(), Ports::claim(1));
    let registry = Registry::new(&remote(&cluster));
    let early = open(&registry, "", ChannelOptions::default()).await;
    assert_eq!(ask(&early, request("/", "")).await, Err(Code::Unavailable));
    serve(&registry, "well", 0, &log).await;
    in_time("an instance", early.has_instances()).await;
    let dead =
        Instance { zone: "dead".into(), ..Instance::new("web", &closed.address(0)).unwrap() };
    registry.register(&dead).await.unwrap();
    let beside_the_dead = open(&registry, "dead", ChannelOptions::default()).await;
    let large = "x".repeat(100_000);
    assert_eq!(ask(&beside_the_dead, request("/", &large)).await, Ok(format!("well{large}")));

    serve(&registry, "sick", 0, &log).await;
    let careful = open(&registry, "sick", ChannelOptions::default()).await;
    log.lock().unwrap().clear();
    assert_eq!(ask(&careful, request("/busy", "")).await.unwrap(), "busy");
    assert_eq!(ask(&careful, request("/breaks", "")).await, Err(Code::Unavailable));
    assert_eq!(*log.lock().unwrap(), [("sick", None); 2]);

    let idempotent = vec!["/busy".into(), "/breaks".into()];
    let bold = open(&registry, "sick", ChannelOptions { idempotent, ..Default::default() }).await;
    assert_eq!(ask(&bold, request("/busy", " said")).await.unwrap(), "well said");
    assert_eq!(ask(&bold, request("/breaks", " said")).await.unwrap(), "well said");
    assert_eq!(ask(&bold, request("/busy", &large)).await.unwrap(), "busy");
    let storm =
        futures_util::future::join_all((0..2_000).map(|_| ask(&bold, request("/busy", ""))));
    let repeated = storm.await.iter().filter(|printed| printed.as_deref() == Ok("well")).count();
    assert!((190..1_300).contains(&repeated), "{repeated} of 2,000 were sent again");
}

#[tokio::test]
async fn the_shorter_deadline_is_passed_on_and_holds_for_the_whole_answer() {
    let (cluster, log) = (Cluster::start(1), Log::default());
    let registry = Registry::new(&remote(&cluster));
    serve(&registry, "sick", 1, &log).await;
    let options = ChannelOptions { timeout: Some(TIMEOUT * 2), ..Default::default() };
    let channel = open(&registry, "", options).await;
    ask(&channel, request("/", "")).await.unwrap();
    assert!((TIMEOUT..=TIMEOUT * 2).contains(&log.lock().unwrap()[0].1.unwrap()));
    for path in ["/silent", "/endless"] {
        let mut request = request(path, "");
        request.headers_mut().insert("grpc-timeout", "200m".parse().unwrap());
        assert_eq!(ask(&channel, request).await, Err(Code::DeadlineExceeded));
    }
}

#[tokio::test]
async fn an_open_stream_takes_capacity_and_holds_up_a_drain() {
    let (cluster, log) = (Cluster::start(1), Log::default());
    let registry = Registry::new(&remote(&cluster));
    serve(&registry, "sick", 1, &log).await;
    let options = ChannelOptions { name: "shop".into(), ..Default::default() };
    let mut channel = open(&registry, "", options).await;
    let stream = channel.call(request("/endless", "")).await.unwrap();
    assert_eq!(ask(&channel, request("/", "")).await, Err(Code::ResourceExhausted));
    drop(channel);
    registry.drain("web", "sick", "").await.unwrap();
    match registry.drained("web", "sick", Duration::from_secs(1)).await {
        Err(RegistryError::StillInUse { routers, .. }) => assert!(routers.contains(&"shop".into())),
        other => panic!("{other:?}"),
    }
    drop(stream);
    registry.drained("web", "sick", TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn keys_stay_with_their_instance_until_it_is_drained() {
    let (cluster, log) = (Cluster::start(1), Log::default());
    let registry = Registry::new(&remote(&cluster));
    for id in ["a", "b", "c"] {
        serve(&registry, id, 0, &log).await;
    }
    let balance = Balance::RingHash { header: "user".into() };
    let channel = open(&registry, "", ChannelOptions { balance, ..Default::default() }).await;
    let places = async || {
        let calls = (0..60).map(|user| ask(&channel, request(&format!("/{user}"), "")));
        futures_util::future::try_join_all(calls).await.unwrap()
    };
    let before = places().await;
    assert!(before.contains(&"c".into()));
    registry.drain("web", "c", "").await.unwrap();
    registry.drained("web", "c", TIMEOUT).await.unwrap();
    for (from, to) in before.iter().zip(places().await) {
        assert_eq!(*from == to, from != "c");
    }
}

#[tokio::test]
async fn an_instance_that_takes_connections_and_never_answers_is_passed_over() {
    let (cluster, log) = (Cluster::start(1), Log::default());
    let registry = Registry::new(&remote(&cluster));
    serve(&registry, "well", 0, &log).await;
    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mute = Instance::new("web", &mute.local_addr().unwrap().to_string()).unwrap();
    registry.register(&Instance { zone: "mute".into(), ..mute }).await.unwrap();
    let options =
        ChannelOptions { timeout: Some(Duration::from_millis(200)), ..Default::default() };
    let channel = open(&registry, "mute", options).await;
    assert_eq!(ask(&channel, request("/", "")).await, Err(Code::DeadlineExceeded));
    in_time("another", async { while ask(&channel, request("/", "")).await.is_err() {} }).await;
}

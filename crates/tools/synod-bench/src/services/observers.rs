//! Four ways to learn whether a service has an instance that takes calls.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use prost::Message;
use synod_base::Revision;
use synod_proto::xds::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use synod_proto::xds::{ClusterLoadAssignment, DiscoveryRequest, DiscoveryResponse};
use synod_registry::{Catalog, View};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tonic::Streaming;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

pub enum Observer {
    Watcher(View, Revision),
    Blocking(BlockingQuery),
    Dns(UdpSocket),
    Xds(mpsc::Sender<DiscoveryRequest>, Box<Streaming<DiscoveryResponse>>),
}

impl Observer {
    /// Each with its name, which is that of the service that it looks at.
    pub async fn all(node: SocketAddr, dns: SocketAddr) -> Result<[(&'static str, Observer); 4]> {
        let view = super::registry_at(node)?.view_of("watcher").await?;
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        socket.connect(dns).await?;
        let mut client =
            AggregatedDiscoveryServiceClient::connect(format!("http://{node}")).await?;
        let (requests, sent) = mpsc::channel(1);
        requests.send(for_endpoints(String::new())).await?;
        let answers = client.stream_aggregated_resources(ReceiverStream::new(sent)).await?;
        Ok([
            ("watcher", Observer::Watcher(view, Revision(0))),
            ("blocking", Observer::Blocking(BlockingQuery::open(node, "blocking").await?)),
            ("dns", Observer::Dns(socket)),
            ("xds", Observer::Xds(requests, Box::new(answers.into_inner()))),
        ])
    }

    /// By its next answer.
    pub async fn has_instance(&mut self) -> Result<bool> {
        match self {
            Observer::Watcher(view, seen) => {
                let news = |all: &Catalog| {
                    let is_new = std::mem::replace(seen, all.index()) != all.index();
                    is_new.then(|| all.instances().any(|one| one.is_routable()))
                };
                Ok(view.wait_for(news).await)
            }
            Observer::Blocking(query) => query.next().await,
            Observer::Dns(socket) => {
                socket.send(DNS_QUESTION).await?;
                let mut answer = [0; 512];
                socket.recv(&mut answer).await?;
                Ok(answer[DNS_ANSWER_COUNT] > 0)
            }
            Observer::Xds(requests, answers) => {
                let answer = answers.message().await?.context("the stream has ended")?;
                requests.send(for_endpoints(answer.nonce)).await?;
                let packed = answer.resources.first().context("an answer without endpoints")?;
                Ok(!ClusterLoadAssignment::decode(&packed.value[..])?.endpoints.is_empty())
            }
        }
    }
}

fn for_endpoints(response_nonce: String) -> DiscoveryRequest {
    DiscoveryRequest {
        type_url: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment".into(),
        resource_names: vec!["xds".into()],
        response_nonce,
        ..DiscoveryRequest::default()
    }
}

/// For the passing instances of a service, on a connection of its own.
pub struct BlockingQuery {
    stream: BufReader<TcpStream>,
    service: String,
    index: u64,
}

impl BlockingQuery {
    pub async fn open(node: SocketAddr, service: &str) -> Result<Self> {
        let stream = BufReader::new(TcpStream::connect(node).await?);
        let mut query = BlockingQuery { stream, service: service.to_owned(), index: 0 };
        query.next().await?;
        Ok(query)
    }

    /// Waits for a change: whether there are any.
    pub async fn next(&mut self) -> Result<bool> {
        let BlockingQuery { stream, service, index } = self;
        let path = format!("/v1/health/service/{service}?passing&index={index}");
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
            .await?;
        let mut head = String::new();
        while stream.read_line(&mut head).await? > "\r\n".len() {}
        ensure!(head.starts_with("HTTP/1.1 200"), "{path}: {head}");
        head.make_ascii_lowercase();
        let number = |name: &'static str| {
            head.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok()).context(name)
        };
        *index = number("x-consul-index: ")?;
        let mut body = vec![0; number("content-length: ")?.try_into()?];
        stream.read_exact(&mut body).await?;
        Ok(body.trim_ascii() != b"[]")
    }
}

/// For the addresses of `dns.service.consul`.
const DNS_QUESTION: &[u8] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x03dns\x07service\x06consul\0\0\x01\0\x01";
/// Where its lower byte stands.
const DNS_ANSWER_COUNT: usize = 7;

//! DNS over UDP and TCP. It answers from this node's copy of the registry, with or without a leader.
//! A node that is behind its leader answers SERVFAIL.
//!
//! Queries carry no credentials. With authentication enabled, they have the permissions of the user `dns`.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_api::consul::services::{CatalogScope, CatalogSnapshot};
use synod_api::dns::{Answer, Code, Name, Question, Transport};
use synod_base::request_stats::RequestCounters;
use synod_client::{ClientError, NodeHandle};
use synod_net::accept::accept;
use synod_net::auth::pages::authorize;
use synod_node::{Identity, RequestError};
use synod_protocol::{
    Context, DefaultPort, Listener, Protocol, Security, Service, SettingType, Sockets, TypedSetting,
};
use synod_state::auth::{Access, AuthRevision, Permission};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::directory::Directory;

pub(super) const PROTOCOL: Protocol = Protocol { listeners: &[LISTENER], settings: &[], start };

pub(crate) const LISTENER: Listener = Listener {
    transport: synod_protocol::Transport::TcpAndUdp,
    security: Security::Plaintext {
        allow_remote: ALLOW_REMOTE.untyped(),
        risk: "DNS reveals service addresses without authentication",
    },
    default_port: Some(DefaultPort {
        flag: "dns-port",
        help: "DNS port of the first node, skipped if in use; 0 picks a free port [default: 8600; \
               disabled with --client-ca, because DNS cannot verify client certificates]",
        port: 8600,
        on_every_node: false,
    }),
    ..Listener::new(
        "DNS",
        "listen-dns",
        "Addresses to serve DNS service discovery on, over UDP and TCP, such as 127.0.0.1:8600 \
         [default: disabled]",
    )
};

/// Allows DNS on addresses other than loopback.
pub const ALLOW_REMOTE: TypedSetting<bool> = TypedSetting::new(
    "open-dns",
    SettingType::SWITCH,
    "Allow DNS to listen on non-loopback addresses; anyone who can reach it can look up services",
);

fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let mut service = Service::default();
    for (tcp, udp) in sockets.take_tcp(&LISTENER).into_iter().zip(sockets.take_udp(&LISTENER)) {
        let (tcp, udp) = (TcpListener::from_std(tcp.socket)?, UdpSocket::from_std(udp)?);
        service = service.with_named_task("dns-port", serve(context, tcp, udp));
    }
    Ok(service)
}

/// Answers on one address until the server stops.
fn serve(context: &Context, tcp: TcpListener, udp: UdpSocket) -> impl Future<Output = ()> + use<> {
    let user = Identity::User { name: USER.into(), proved_at: AuthRevision(u64::MAX) };
    let directory = Directory::new(context);
    let requests = context.apis.counters("dns");
    let resolver =
        Arc::new(Resolver { node: context.node.on_behalf_of(user), directory, requests });
    let mut stop = context.stop.clone();
    async move {
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let serve_tcp = |stream| resolver.clone().serve_tcp(stream);
        let refused = |refused| tracing::debug!("DNS port: {refused:?}");
        tokio::select! {
                    _ = stop.wait_for(|stop| *stop) => {}
                    () = resolver.clone().serve_udp(Arc::new(udp)) => {}
                    () = accept(tcp, slots, std::future::pending(), refused, serve_tcp) => {}
        }
    }
}

struct Resolver {
    node: NodeHandle,
    directory: Directory,
    requests: Arc<RequestCounters>,
}

impl Resolver {
    async fn serve_udp(self: Arc<Self>, socket: Arc<UdpSocket>) {
        let (mut buffer, mut open) = (vec![0; MAX_QUERY_BYTES], JoinSet::new());
        loop {
            // Beyond the limit they wait in the system's buffer, which drops what is too much.
            let received = tokio::select! {
                Some(_) = open.join_next() => continue,
                received = socket.recv_from(&mut buffer), if open.len() < MAX_OPEN => received,
            };
            let Ok((length, from)) = received else { continue };
            let (this, socket, packet) = (self.clone(), socket.clone(), buffer[..length].to_vec());
            open.spawn(async move {
                if let Some(answer) = this.answer(&packet, Transport::Udp).await {
                    // Who gets none asks again.
                    drop(socket.send_to(&answer, from).await);
                }
            });
        }
    }

    async fn serve_tcp(self: Arc<Self>, mut stream: TcpStream) {
        drop(stream.set_nodelay(true));
        while let Ok(Some(())) = timeout(IDLE_TIMEOUT, self.exchange(&mut stream)).await {}
    }

    /// `None` ends the connection.
    async fn exchange(&self, stream: &mut TcpStream) -> Option<()> {
        let length = usize::from(stream.read_u16().await.ok()?);
        let mut packet = (length <= MAX_QUERY_BYTES).then(|| vec![0; length])?;
        stream.read_exact(&mut packet).await.ok()?;
        let answer = self.answer(&packet, Transport::Tcp).await?;
        let length = u16::try_from(answer.len()).ok()?.to_be_bytes();
        stream.write_all(&[&length[..], &answer].concat()).await.ok()
    }

    async fn answer(&self, packet: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let question = match Question::read(packet, transport) {
            Ok(question) => question,
            Err(refusal) => return refusal,
        };
        let started = Instant::now();
        let resolved = timeout(TIMEOUT, self.resolve(&question)).await;
        self.requests.add_one(Some(started.elapsed()), !matches!(resolved, Ok(Ok(_))));
        Some(match resolved {
            Ok(Ok(answer)) => answer,
            Ok(Err(ClientError::Request(RequestError::Forbidden(_)))) => {
                question.refusal(Code::Refused)
            }
            // Never "no such name" for what is not known: resolvers then try another node.
            _ => question.refusal(Code::ServerFailure),
        })
    }

    async fn resolve(&self, question: &Question) -> Result<Vec<u8>, ClientError> {
        let Directory { services, datacenter, .. } = &self.directory;
        services.loaded().await?;
        let Some(name) = services.read(|catalog| Name::of(question, catalog, datacenter)) else {
            return Ok(question.refusal(Code::Refused));
        };
        if self.directory.router.is_behind().await {
            return Err(RequestError::NoLeader.into());
        }
        let seed = fastrand::u64(..);
        let mut answer =
            Answer::to(question, datacenter, &name, &self.snapshots(&name).await?, seed);
        while let Some(target) = services.read(|catalog| answer.next_target(catalog)) {
            // A target that the user may not read is given without its addresses.
            if let Ok(snapshots) = self.snapshots(&target).await {
                answer.follow(&target, &snapshots, seed);
            }
        }
        Ok(answer.finish())
    }

    async fn snapshots(&self, name: &Name) -> Result<Vec<CatalogSnapshot>, ClientError> {
        let (agent, mut snapshots) = (self.directory.agent(&self.node).await?, Vec::new());
        for part in self.directory.services.read(|catalog| name.scopes(catalog)) {
            // The agent's name and those of addresses are the targets of any service.
            if part != CatalogScope::Nodes || name.is_external_node() {
                authorize(&self.node, Permission { access: Access::Read, range: part.keys() })
                    .await?;
            }
            snapshots.push(self.directory.snapshot(&agent, &part));
        }
        Ok(snapshots)
    }
}

const USER: &str = "dns";
const MAX_QUERY_BYTES: usize = 4096;
/// Datagrams that are being answered.
const MAX_OPEN: usize = 64;
const MAX_CONNECTIONS: usize = 1024;
/// For a query to come and its answer to be taken.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// For the node, which may be starting.
const TIMEOUT: Duration = Duration::from_secs(2);

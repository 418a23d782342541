//! Accepts Redis connections: socket options, TLS, and the wait for the node to catch up.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::net::sockopt;
use synod_api::etcd::common_name::CommonName;
use synod_base::teams;
use synod_client::NodeHandle;
use synod_net::auth::logins::Logins;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_net::listen::Bound;
use synod_net::threads::Dispatcher;
use synod_net::tls::{Acceptor, Stream};
use synod_protocol::objects::Objects;
use synod_protocol::{Context, EndpointSecurity, Service, Sockets, TcpPort};
use synod_redis::{ConnectionAddrs, Inspector, RedisMode, RedisService};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::addresses::Addresses;
use crate::client::Client;
use crate::metrics;
use crate::protocol::{LISTENER, mode};
use crate::rdb_files::RdbFiles;

/// One task per socket. Without sockets, nothing is started and no metric is registered.
pub(crate) fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let inspector = Arc::new(Inspector::new(context.tables.clone(), context.node_id));
    crate::doctor::register(context, inspector.clone());
    let api = Service::new(crate::durability::routes(context, inspector.clone()));
    crate::console::register(context, inspector);
    let (bound, endpoints) = (sockets.take_tcp(&LISTENER), sockets.endpoints(&LISTENER));
    if bound.is_empty() {
        return Ok(api);
    }
    let most = context.port_options.max_connections;
    let service = RedisService::new(context.tables.clone(), context.node_id, most);
    context.apis.register("redis", service.requests.clone());
    context.metrics.with(|registry| metrics::register(registry, &service));
    let counted = service.clone();
    let port = TcpPort::new("Redis", context).with_spare(MAX_REJECTING, move || {
        counted.on_rejected();
    });
    let server = Arc::new(RedisServer {
        service,
        mode: mode(&context.settings),
        addresses: Addresses::new(context, endpoints, &bound)?,
        security: endpoints
            .iter()
            .map(|entry| context.security_of(entry))
            .collect::<Result<_, _>>()?,
        tables: context.tables.clone(),
        rdb_files: RdbFiles::new(context.tables.clone(), &context.data_directory),
        node: context.node.clone(),
        name: context.name.clone(),
        objects: context.objects.clone(),
        passwords: context.passwords.clone(),
        logins: Logins::new(context.passwords.clone()),
        users: context.users.clone(),
        port,
        started: Instant::now(),
        run_id: std::iter::repeat_with(|| fastrand::digit(16)).take(40).collect(),
    });
    let listen = |(index, socket)| server.clone().listen(socket, index, context.dispatcher());
    Ok(bound
        .into_iter()
        .enumerate()
        .map(listen)
        .fold(api, |all, task| all.with_named_task("redis-port", task)))
}

/// What the connections share.
pub(crate) struct RedisServer {
    service: Arc<RedisService>,
    pub mode: RedisMode,
    pub addresses: Arc<Addresses>,
    /// For each socket.
    security: Vec<EndpointSecurity>,
    pub tables: synod_tables::Router,
    pub rdb_files: Arc<RdbFiles>,
    pub node: NodeHandle,
    pub name: String,
    pub objects: Objects,
    pub passwords: Arc<Passwords>,
    pub logins: Logins,
    pub users: watch::Receiver<AuthSnapshot>,
    port: TcpPort,
    pub started: Instant,
    pub run_id: String,
}

impl RedisServer {
    /// The socket and its connections belong to the runtime that runs this task.
    async fn listen(self: Arc<Self>, bound: Bound, index: usize, threads: Dispatcher) {
        let serve = |socket, acceptor| {
            self.clone().serve(socket, self.security[index].acceptor(acceptor), index)
        };
        let stop = async {
            let mut users = self.users.clone();
            loop {
                tokio::select! {
                    () = self.port.stopped() => break,
                    Ok(()) = users.changed() => {
                        let known = users.borrow();
                        let has_team = |team: &str| known.roles.contains_key(&teams::role(team));
                        self.service.on_users_changed(has_team);
                    }
                }
            }
            self.service.stop();
        };
        tokio::join!(stop, self.port.listen(bound, threads, serve));
    }

    async fn serve(self: Arc<Self>, socket: TcpStream, acceptor: Option<Acceptor>, index: usize) {
        // It fails if the client is gone already.
        let Ok((ends, port)) = prepare(&socket) else { return };
        let (mut stream, certified) = match &acceptor {
            None => (Stream::Plain(socket), None),
            // Boxed, so that connections without TLS do not carry its room.
            Some(acceptor) => match Box::pin(acceptor.accept(socket)).await {
                Ok(client) => (client.stream, client.common_name),
                Err(error) if error.should_log() => {
                    return self.port.warn(&format!("{} is not served: {error}", ends.remote));
                }
                Err(_) => return,
            },
        };
        // A node that has not caught up may not know yet that users are asked for.
        if !self.port.wait_until_ready().await {
            let reject = async {
                stream
                    .write_all(b"-LOADING this node has not caught up with its cluster yet\r\n")
                    .await?;
                stream.shutdown().await?;
                // To close with a request unread would reset the connection, and lose the answer.
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
            };
            return drop(timeout(CLOSE_TIMEOUT, reject).await);
        }
        let certified = certified.or(self.security[index].user.clone().map(CommonName::any));
        let host = Client::new(self.clone(), certified, port, index);
        self.service.clone().serve(stream, ends, Box::new(host)).await;
    }
}

/// Its ends, and the port on this side.
fn prepare(socket: &TcpStream) -> io::Result<(ConnectionAddrs, u16)> {
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEP_ALIVE)?;
    sockopt::set_tcp_keepintvl(socket, KEEP_ALIVE / KEEP_ALIVE_PROBES)?;
    sockopt::set_tcp_keepcnt(socket, KEEP_ALIVE_PROBES)?;
    let (remote, local) = (socket.peer_addr()?, socket.local_addr()?);
    Ok((ConnectionAddrs { remote: remote.to_string(), local: local.to_string() }, local.port()))
}

/// A client that has vanished is noticed after twice this time.
const KEEP_ALIVE: Duration = Duration::from_secs(60);
const KEEP_ALIVE_PROBES: u32 = 3;
/// So many above the limit are told that they are too many; the rest is closed without a word.
const MAX_REJECTING: usize = 64;
/// For the last answers of a connection that is closed from here.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

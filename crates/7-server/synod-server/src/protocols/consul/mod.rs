//! Consul's HTTP API and Prometheus's `http_sd`. The formats are in `synod_api::consul`.
//!
//! `call.rs` parses a request. `listing.rs` and `editing.rs` read and write the registry; `kv.rs` and
//! `sessions.rs` serve the rest. Blocking queries wait in `blocking.rs`, and share responses through
//! `response_cache.rs`.

mod blocking;
mod call;
mod check_ids;
mod editing;
mod kv;
mod listing;
mod response_cache;
mod sessions;

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{ALLOW, CONTENT_SECURITY_POLICY, LOCATION, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use synod_api::consul::services::{CatalogScope, CheckFinder};
use synod_api::consul::store::{KvScope, KvState, keys};
use synod_api::consul::{ApiError, Endpoint, Reply, clean_path};
use synod_base::{Revision, lock};
use synod_client::Embedded;
use synod_client::mirror::Mirror;
use synod_net::auth::logins::Logins;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_net::port::PortOptions;
use synod_net::preconditions;
use synod_net::response::respond;
use synod_node::NodeStatus;
use synod_protocol::{Context, DefaultPort, Listener, Protocol, Service, Sockets};
use tokio::sync::watch;

use super::directory::{Directory, SETTINGS};
use crate::methods::any;
use blocking::BlockingQueries;
use call::Call;
use response_cache::ResponseCache;

pub(super) const PROTOCOL: Protocol =
    Protocol { listeners: &[LISTENER], settings: SETTINGS, start };

pub(crate) const LISTENER: Listener = Listener {
    default_port: Some(DefaultPort {
        flag: "consul-port",
        help: "Consul HTTP API port of the first node, skipped if in use; 0 picks a free port \
               [default: 8500]",
        port: 8500,
        on_every_node: false,
    }),
    ..Listener::new(
        "Consul's API",
        "listen-consul",
        "Addresses that serve only the Consul HTTP API, such as 127.0.0.1:8500; the client port \
         always serves it too",
    )
};

/// Serves the same routes on the client port and on its own.
fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let kv = Embedded::new(context.node.clone());
    let kv_state = Mirror::start(&kv, keys::all());
    let consul = Arc::new(Consul {
        directory: Directory::new(context),
        service_queries: BlockingQueries::new(context.services.clone(), context.stop.clone()),
        kv_queries: BlockingQueries::new(kv_state.clone(), context.stop.clone()),
        answers: ResponseCache::new(),
        checks: Mutex::default(),
        logins: Logins::new(context.passwords.clone()),
        passwords: context.passwords.clone(),
        users: context.users.clone(),
        leader_lost_at: Mutex::default(),
        may_run_programs: context.check_commands,
        kv,
        kv_state,
        has_leader: context.has_leader.clone(),
    });
    // The second is what clients send whose base URL ends in a slash.
    let routes = Router::new().route("/v1/{*rest}", any(serve)).route("//v1/{*rest}", any(serve));
    let routes = routes.route(Endpoint::PROMETHEUS, any(serve)).with_state(consul.clone());
    let routes = context.apis.count_http("consul", routes, is_blocking_query);
    let options = PortOptions { name: "Consul port", ..context.port_options.clone() };
    let own_routes = preconditions::enforce(routes.clone());
    let own_port = context.serve_http(options, own_routes, sockets.take_tcp(&LISTENER))?;
    Ok(Service::new(routes).merge(own_port).with_internal_loop(context, "consul", async move {
        tokio::select! {
            () = consul.service_queries.run() => {}
            () = consul.kv_queries.run() => {}
            () = consul.track_leader_loss() => {}
            () = consul.end_lost_sessions() => {}
        }
    }))
}

fn is_blocking_query(request: &Request) -> bool {
    request
        .uri()
        .query()
        .is_some_and(|query| query.split('&').any(|pair| pair.starts_with("index=")))
}

/// What all requests share.
struct Consul {
    /// With the node's own rights.
    kv: Embedded,
    directory: Directory,
    kv_state: Mirror<KvState>,
    service_queries: BlockingQueries<CatalogScope>,
    kv_queries: BlockingQueries<KvScope>,
    answers: ResponseCache,
    checks: Mutex<CheckFinder>,
    logins: Logins,
    passwords: Arc<Passwords>,
    users: watch::Receiver<AuthSnapshot>,
    has_leader: watch::Receiver<bool>,
    /// `None` while there is one.
    leader_lost_at: Mutex<Option<Instant>>,
    may_run_programs: bool,
}

async fn serve(State(consul): State<Arc<Consul>>, request: Request) -> Response {
    let answer = Box::pin(consul.answer(request)).await;
    answer.unwrap_or_else(|ApiError { status, reason }| to_response(Reply::text(status, reason)))
}

impl Consul {
    async fn answer(&self, request: Request) -> Result<Response, ApiError> {
        let (uri, method) = (request.uri(), request.method().clone());
        let endpoint = Endpoint::of(uri.path());
        if endpoint.as_ref().is_err_and(|failure| failure.status == 404)
            && let Some(path) = clean_path(uri.path())
        {
            return Ok(redirect(&path, uri.query()));
        }
        let endpoint = endpoint?;
        let allowed =
            |reply| Ok(([(ALLOW, endpoint.methods())], to_response(reply)).into_response());
        if method == Method::OPTIONS {
            return allowed(Reply::text(200, ""));
        }
        if !endpoint.methods().split(',').any(|one| one == method) {
            return allowed(Reply::text(405, format!("method {method} not allowed")));
        }
        let call = Call::read(self, &endpoint, request).await?;
        // Writes are boxed, so that reads which wait do not carry their room.
        match endpoint {
            Endpoint::ClusterQuery(about) => {
                let (header, status) = self.status().await?;
                let reply = call.agent.reply(about, header, &status);
                Ok(self.read_response(reply, header.revision, Freshness::Stale))
            }
            Endpoint::CatalogQuery(listing) => self.list(&call, listing).await,
            Endpoint::CatalogWrite(edit) => Box::pin(self.edit(&call, edit)).await.map(to_response),
            Endpoint::Kv(key) if method == Method::GET => self.get(&call, key).await,
            Endpoint::Kv(key) => {
                Box::pin(self.put_or_delete(&call, &method, key)).await.map(to_response)
            }
            Endpoint::Txn => Box::pin(self.txn(&call)).await,
            Endpoint::Session(what) => Box::pin(self.session(&call, what)).await,
        }
    }

    /// Who this node is, and whom it follows.
    async fn status(&self) -> Result<(synod_client::Header, NodeStatus), ApiError> {
        match self.kv.node().request(synod_node::Request::Status).await? {
            (header, synod_node::Response::Status(status)) => Ok((header, status)),
            _ => Err(synod_client::ClientError::UnexpectedAnswer { request: "status" }.into()),
        }
    }

    /// Returns when this node has no leader.
    async fn leaderless(&self) {
        drop(self.has_leader.clone().wait_for(|has| !has).await);
    }

    /// Returns when the node has ended.
    async fn track_leader_loss(&self) {
        let mut has_leader = self.has_leader.clone();
        has_leader.mark_changed();
        while has_leader.changed().await.is_ok() {
            *lock(&self.leader_lost_at) = (!*has_leader.borrow_and_update()).then(Instant::now);
        }
    }

    /// With the headers that clients need of every read.
    fn read_response(&self, reply: Reply, index: Revision, freshness: Freshness) -> Response {
        let has_leader = freshness != Freshness::LastKnown && *self.has_leader.borrow();
        let is_fresh = has_leader && freshness == Freshness::Fresh;
        let alone_ms = lock(&self.leader_lost_at).map_or(0, |at| at.elapsed().as_millis());
        let headers = [
            ("x-consul-knownleader", if has_leader { "true" } else { "false" }),
            ("x-consul-lastcontact", &alone_ms.to_string()),
            ("x-consul-effective-consistency", if is_fresh { "leader" } else { "stale" }),
        ];
        let index = [("x-consul-index", HeaderValue::from(index.0.max(1)))];
        (index, headers, to_response(reply)).into_response()
    }
}

/// What a read can be relied on for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Freshness {
    /// It has every write that was acknowledged before it.
    Fresh,
    /// No leader was asked.
    Stale,
    /// None has answered.
    LastKnown,
}

/// To a path that [`clean_path`] returned, which cannot name another host.
fn redirect(path: &str, query: Option<&str>) -> Response {
    // Browsers read a backslash as a slash.
    let path = path.replace('\\', "%5C");
    let location = query.map_or_else(|| path.clone(), |query| format!("{path}?{query}"));
    ([(LOCATION, location)], to_response(Reply::text(301, ""))).into_response()
}

/// Values and reasons hold users' text, which no browser is to take for a page.
fn to_response(Reply { status, content_type, body }: Reply) -> Response {
    let status = StatusCode::from_u16(status).expect("replies have a status of HTTP");
    let inert = [(X_CONTENT_TYPE_OPTIONS, "nosniff"), (CONTENT_SECURITY_POLICY, "sandbox")];
    (inert, respond(status, content_type, body)).into_response()
}

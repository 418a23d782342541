//! From a request to its answer: who may come in, how many at a time, for how long, and on which thread.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{any, get};
use bytes::Bytes;
use synod_api::etcd::service::is_grpc;
use synod_client::{Access, NodeHandle};
use synod_net::auth::logins::{Logins, basic};
use synod_net::response::{nothing_here, respond, text};
use synod_node::{Identity, RequestError};
use synod_protocol::{AlertSource, Context, Protocol, Service, Sockets};
use synod_registry::View;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::fields::Fields;
use super::refused::Refused;
use super::routes::{ROUTES, Route};
use super::visit::Visit;
use super::{frame, site};

/// What all visits share.
pub(super) struct Console {
    /// Of this node.
    pub name: String,
    /// Everybody's: a page shows of it what its visitor may read.
    pub services: View,
    pub alerts: Arc<dyn AlertSource>,
    /// May do everything: a page asks first what its visitor may.
    pub tables: synod_tables::Router,
    /// For the client ports of other nodes.
    pub access: Access,
    /// May do everything; pages get one on behalf of their visitor.
    pub node: NodeHandle,
    /// Those that this node advertises.
    pub client_urls: Vec<String>,
    logins: Logins,
    turns: Arc<Semaphore>,
    most_form_bytes: usize,
}

/// The console, on the client port.
pub const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let console = Arc::new(Console {
        name: context.name.clone(),
        services: context.services.clone(),
        alerts: context.alerts.clone(),
        tables: context.tables.clone(),
        access: Access { tls: context.tls.clone(), credentials: None },
        node: context.node.clone(),
        client_urls: context.client_urls.clone(),
        logins: Logins::new(context.passwords.clone()),
        turns: Arc::new(Semaphore::new(MOST_AT_ONCE)),
        // In a form a byte may take three.
        most_form_bytes: 3 * context.max_request_bytes,
    });
    let style = async || {
        let style = [synod_net::html::STYLE, include_str!("style.css")].concat();
        respond(StatusCode::OK, "text/css; charset=utf-8", style)
    };
    let mut routes = Router::new()
        .route("/console", get(async || Redirect::to("/")))
        .route("/console/", get(async || Redirect::to("/")))
        .route("/console/style.css", get(style));
    for route in ROUTES {
        let console = console.clone();
        routes = routes.route(route.path, any(move |request| console.serve(route, request)));
    }
    Ok(Service::new(routes.route_layer(from_fn(for_browsers))))
}

/// What is not meant for the console is answered as if there were none.
async fn for_browsers(request: Request, next: Next) -> Response {
    if is_grpc(request.headers()) || request.uri().path() == "/" && !only_looks(&request) {
        return nothing_here(request.headers().clone()).await;
    }
    (site::GUARDS, next.run(request).await).into_response()
}

fn only_looks(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
}

impl Console {
    async fn serve(self: Arc<Self>, route: &'static Route, request: Request) -> Response {
        let acts = request.method() == Method::POST && route.action.is_some();
        if !acts && !only_looks(&request) {
            let allowed = if route.action.is_some() { "GET, HEAD, POST" } else { "GET, HEAD" };
            let refused = text(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
            return ([(ALLOW, allowed)], refused).into_response();
        }
        let answer = timeout(PATIENCE, self.admit(route, request, acts)).await;
        let late = if acts { RequestError::TimedOut } else { RequestError::ReadTimedOut };
        let answer = answer.unwrap_or_else(|_| Err(late.into()));
        answer.unwrap_or_else(|refused| frame::around(refused.page(), route.section, None))
    }

    async fn admit(
        self: Arc<Self>,
        route: &'static Route,
        request: Request,
        acts: bool,
    ) -> Result<Response, Refused> {
        let (request, body) = request.into_parts();
        site::check(&request, &self.client_urls)?;
        let who = self.logins.who(&request.extensions, basic(&request.headers)).await?;
        // Who is not known takes nobody's turn.
        self.node.request_by(who.clone(), synod_node::Request::Status).await?;
        let turn = timeout(TURN_PATIENCE, self.turns.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| RequestError::Overloaded)?;
        let mut form = None;
        if acts {
            let kind = request.headers.get(CONTENT_TYPE);
            if kind.is_some_and(|kind| !kind.as_bytes().starts_with(FORM.as_bytes())) {
                return Err(Refused::wrong(format!("Send the form as {FORM}.")));
            }
            let body = to_bytes(body, self.most_form_bytes).await;
            form = Some(body.map_err(|_| RequestError::TooLarge)?);
        }
        let (mut answer, answered) = oneshot::channel();
        let work = move || {
            let _turn = turn;
            let query = request.uri.query().unwrap_or_default();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let Ok(runtime) = runtime else {
                return drop(answer.send(Err(RequestError::Overloaded.into())));
            };
            runtime.block_on(async {
                tokio::select! {
                    made = self.visit(route, who, query, form) => drop(answer.send(made)),
                    () = answer.closed() => {}
                }
            });
        };
        let thread = std::thread::Builder::new().name("synod-console".into());
        thread.spawn(work).map_err(|_| RequestError::Overloaded)?;
        answered.await.map_err(|_| RequestError::Stopped)?
    }

    async fn visit(
        self: Arc<Self>,
        route: &Route,
        who: Identity,
        query: &str,
        form: Option<Bytes>,
    ) -> Result<Response, Refused> {
        let fields = Fields::read(query, form.as_deref().unwrap_or_default())?;
        let visit = Visit::begin(self, who, fields).await?;
        let page = match route.action.as_ref().filter(|_| form.is_some()) {
            Some(action) => match (action.run)(&visit).await {
                Ok(next) => {
                    tracing::info!(user = visit.user(), query, %next, "console: {}", route.path);
                    // So that loading the page again does not do it again.
                    let next = next.with("done", route.path).to_string();
                    return Ok(Redirect::to(&next).into_response());
                }
                Err(refused) => refused.page(),
            },
            None => (route.show)(&visit).await.unwrap_or_else(Refused::page),
        };
        Ok(frame::around(page, route.section, Some(&visit)))
    }
}

const FORM: &str = "application/x-www-form-urlencoded";
/// Pages that are made at a time.
const MOST_AT_ONCE: usize = 8;
/// One more waits for so long, and is then told to come back.
const TURN_PATIENCE: Duration = Duration::from_secs(5);
/// For all of a request.
const PATIENCE: Duration = Duration::from_secs(30);

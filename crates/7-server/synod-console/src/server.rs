//! Serves console requests: authentication, the concurrency limit, timeouts, and a thread per page.

use std::collections::{BTreeMap, BTreeSet};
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
use synod_net::auth::pages::authorize;
use synod_net::html::Html;
use synod_net::response::{not_found, respond, text};
use synod_node::{Identity, RequestError};
use synod_protocol::{
    AlertSource, Context, Extensions, MetricRegistry, Protocol, Service, Sockets,
};
use synod_registry::View;
use synod_state::auth::{self, Permission};
use synod_state::kv::KeyRange;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::error::PageError;
use super::fields::Fields;
use super::page_runtime::PageRuntime;
use super::request::PageRequest;
use super::sampler::Sampler;
use super::section::{Route, Section, menu};
use super::{check, cross_site, layout};

/// What all requests share.
pub(super) struct Console {
    /// Of this node.
    pub name: String,
    /// Everybody's: a page shows of it what its visitor may read.
    pub services: View,
    pub alerts: Arc<dyn AlertSource>,
    /// May do everything: a page asks first what its visitor may.
    pub tables: synod_tables::Router,
    pub extensions: Extensions,
    pub metrics: MetricRegistry,
    /// By the path of their action.
    pub done_messages: BTreeMap<&'static str, &'static str>,
    /// For the client ports of other nodes.
    pub access: Access,
    /// May do everything; pages get one on behalf of their visitor.
    pub node: NodeHandle,
    /// Those that this node advertises.
    pub client_urls: Vec<String>,
    pub tuning: tokio::sync::watch::Receiver<synod_node::TuningStatus>,
    pub users: tokio::sync::watch::Receiver<synod_net::auth::AuthSnapshot>,
    pub sampler: Arc<Sampler>,
    logins: Logins,
    permits: Arc<Semaphore>,
    runtime: PageRuntime,
    max_form_bytes: usize,
}

/// A route, with the permission and the menu of its section.
struct Endpoint {
    route: Route,
    keys: Option<KeyRange>,
    menu: Html,
}

/// The console, on the client port.
pub const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    for section in super::routes::sections() {
        section.for_all_users().register(context);
    }
    let sampler = Sampler::new(context);
    context.extensions().insert(sampler.clone());
    Ok(sampler.service(context))
}

/// Serves the registered checks, and the pages if [`PROTOCOL`] runs. Call it once all protocols run.
pub fn routes(context: &Context) -> io::Result<Router> {
    let Ok(sampler) = context.extensions().get() else { return Ok(check::routes(context)) };
    let sections: Vec<Section> = context.extensions().get()?;
    let mut paths = BTreeSet::from(["/console/", "/console/style.css"]);
    let mut done_messages = BTreeMap::new();
    for Route { path, action, .. } in sections.iter().flat_map(|section| &section.routes) {
        if !(*path == "/" || path.starts_with("/console/")) || !paths.insert(*path) {
            return Err(io::Error::other(format!(
                "page {path} needs its own path below /console/"
            )));
        }
        done_messages.extend(action.as_ref().map(|action| (*path, action.done)));
    }
    let console = Arc::new(Console {
        name: context.name.clone(),
        services: context.services.clone(),
        alerts: context.alerts.clone(),
        tables: context.tables.clone(),
        extensions: context.extensions().clone(),
        metrics: context.metrics.clone(),
        done_messages,
        access: Access { tls: context.tls.clone(), credentials: None },
        node: context.node.clone(),
        client_urls: context.client_urls.clone(),
        tuning: context.tuning.clone(),
        users: context.users.clone(),
        sampler,
        logins: Logins::new(context.passwords.clone()),
        permits: Arc::new(Semaphore::new(MAX_CONCURRENT_PAGES)),
        runtime: PageRuntime::default(),
        // In a form a byte may take three.
        max_form_bytes: 3 * context.max_request_bytes,
    });
    let style = async || {
        let style = [synod_net::html::STYLE, include_str!("style.css")].concat();
        respond(StatusCode::OK, "text/css; charset=utf-8", style)
    };
    let mut routes = Router::new()
        .route("/console", get(async || Redirect::to("/")))
        .route("/console/", get(async || Redirect::to("/")))
        .route("/console/style.css", get(style));
    for section in sections {
        for route in section.routes {
            let (console, path, menu) = (console.clone(), route.path, menu(context, section.name));
            let endpoint = Arc::new(Endpoint { route, keys: section.keys.clone(), menu });
            routes = routes.route(path, any(move |request| console.serve(endpoint, request)));
        }
    }
    Ok(routes.route_layer(from_fn(for_browsers)).merge(check::routes(context)))
}

/// What is not meant for the console is answered as if there were none.
async fn for_browsers(request: Request, next: Next) -> Response {
    if is_grpc(request.headers()) || request.uri().path() == "/" && !is_read_only(&request) {
        return not_found(request.headers().clone()).await;
    }
    (cross_site::SECURITY_HEADERS, next.run(request).await).into_response()
}

fn is_read_only(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
}

impl Console {
    async fn serve(self: Arc<Self>, endpoint: Arc<Endpoint>, request: Request) -> Response {
        let Endpoint { route, menu, .. } = &*endpoint;
        let acts = request.method() == Method::POST && route.action.is_some();
        if !acts && !is_read_only(&request) {
            let allowed = if route.action.is_some() { "GET, HEAD, POST" } else { "GET, HEAD" };
            let failure = text(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
            return ([(ALLOW, allowed)], failure).into_response();
        }
        let answer = timeout(TIMEOUT, self.admit(endpoint.clone(), request, acts)).await;
        let late = if acts { RequestError::TimedOut } else { RequestError::ReadTimedOut };
        let answer = answer.unwrap_or_else(|_| Err(late.into()));
        answer.unwrap_or_else(|failure| layout::render(failure.page(), menu, None))
    }

    async fn admit(
        self: Arc<Self>,
        endpoint: Arc<Endpoint>,
        request: Request,
        acts: bool,
    ) -> Result<Response, PageError> {
        let (request, body) = request.into_parts();
        let who = self.logins.who(&request.extensions, basic(&request.headers)).await?;
        // Who is not known takes nobody's turn.
        self.node.request_by(who.clone(), synod_node::Request::Status).await?;
        let permit = timeout(QUEUE_TIMEOUT, self.permits.clone().acquire_owned()).await;
        let permit = permit.map_err(|_| RequestError::Overloaded)?;
        let mut form = None;
        if acts {
            synod_client::audit::mark_change(request.uri.query().unwrap_or_default());
            let kind = request.headers.get(CONTENT_TYPE);
            if kind.is_some_and(|kind| !kind.as_bytes().starts_with(FORM.as_bytes())) {
                return Err(PageError::invalid(format!("Send the form as {FORM}.")));
            }
            let body = to_bytes(body, self.max_form_bytes).await;
            form = Some(body.map_err(|_| RequestError::TooLarge)?);
        }
        let (mut answer, answered) = oneshot::channel();
        let work = move || {
            let _permit = permit;
            let query = request.uri.query().unwrap_or_default();
            let Ok(runtime) = self.runtime.handle() else {
                return drop(answer.send(Err(RequestError::Overloaded.into())));
            };
            // The console owns the runtime, and so must outlive the page.
            let page = self.clone().handle(&endpoint, who, query, form);
            runtime.block_on(async {
                tokio::select! {
                    made = page => drop(answer.send(made)),
                    () = answer.closed() => {}
                }
            });
        };
        let thread = std::thread::Builder::new().name("synod-console".into());
        thread.spawn(work).map_err(|_| RequestError::Overloaded)?;
        answered.await.map_err(|_| RequestError::Stopped)?
    }

    async fn handle(
        self: Arc<Self>,
        Endpoint { route, keys, menu }: &Endpoint,
        who: Identity,
        query: &str,
        form: Option<Bytes>,
    ) -> Result<Response, PageError> {
        let fields = Fields::read(query, form.as_deref().unwrap_or_default())?;
        let page_request = PageRequest::begin(self, who, fields).await?;
        let access = if form.is_some() { auth::Access::ReadWrite } else { auth::Access::Read };
        if let Some(range) = keys.clone()
            && let Err(refusal) = authorize(&page_request.node, Permission { access, range }).await
        {
            return Ok(layout::render(PageError::from(refusal).page(), menu, Some(&page_request)));
        }
        let page = match route.action.as_ref().filter(|_| form.is_some()) {
            Some(action) => match action.run.handle(&page_request).await {
                Ok(next) => {
                    tracing::info!(user = page_request.user(), query, %next, "console: {}", route.path);
                    // So that loading the page again does not do it again.
                    let next = next.with("done", route.path).to_string();
                    return Ok(Redirect::to(&next).into_response());
                }
                Err(failure) => failure.page(),
            },
            None => route.show.handle(&page_request).await.unwrap_or_else(PageError::page),
        };
        Ok(layout::render(page, menu, Some(&page_request)))
    }
}

const FORM: &str = "application/x-www-form-urlencoded";
/// Pages that are made at a time.
const MAX_CONCURRENT_PAGES: usize = 8;
/// One more waits for so long, and is then told to come back.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// For all of a request.
const TIMEOUT: Duration = Duration::from_secs(30);

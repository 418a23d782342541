//! The status page of jobs, and the JSON it is fed by: `/jobs` on the port that clients connect to.
//!
//! ```text
//! GET /jobs                      the list, as HTML that needs no script
//! GET /jobs/<job>                one job, likewise
//! GET /jobs/api/v1/jobs          the list as JSON
//! GET /jobs/api/v1/jobs/<job>    one job as JSON
//! GET /jobs/app.js, style.css    what makes the pages live and readable
//! ```
//!
//! The pages are read-only, and every response is bounded in size. Text from jobs is untrusted: the HTML
//! escapes it (`html.rs`), the script inserts it as text nodes, and the content security policy allows no
//! other script. A dedicated thread responds (`status_view.rs`), so a node's loop never waits for a page.

mod html;
mod status_view;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Path, Request, State};
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use bytes::Bytes;
use synod_base::lock;
use synod_client::Kv;
use synod_jobs::cluster::JobId;
use synod_net::html::Html;
use tokio::sync::{mpsc, oneshot};

use crate::access::{JobAccess, Viewer};

/// Maximum requests queued for the view; further ones get status 503.
const MAX_WAITING: usize = 32;
/// How long they wait.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The page. Cheap to clone; the view runs only while somebody looks.
#[derive(Clone)]
struct JobsPage {
    shared: Arc<Shared>,
}

struct Shared {
    /// Starts a view that answers from this channel.
    start: Box<dyn Fn(mpsc::Receiver<Question>) -> std::io::Result<()> + Send + Sync>,
    status_view: Mutex<Option<mpsc::Sender<Question>>>,
}

/// What somebody wants to see.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Wanted {
    ListPage,
    ListJson,
    JobPage(JobId),
    JobJson(JobId),
}

/// A request to the view. An answer of `None` means that the job does not exist.
struct Question {
    wanted: Wanted,
    viewer: Viewer,
    answer: oneshot::Sender<Option<Bytes>>,
}

/// The pages of the jobs whose records are in this store, on the node of this name, below this menu.
pub(super) fn routes<K: Kv>(kv: K, access: JobAccess, node: String, menu: Html) -> Router {
    let start =
        move |questions| status_view::start(kv.clone(), node.clone(), menu.clone(), questions);
    let page = JobsPage {
        shared: Arc::new(Shared { start: Box::new(start), status_view: Mutex::new(None) }),
    };
    let below = Router::new()
        .route("/", get(list_page))
        .route("/{job}", get(job_page))
        .route("/api/v1/jobs", get(list_json))
        .route("/api/v1/jobs/{job}", get(job_json))
        .route("/app.js", get(async || respond(StatusCode::OK, SCRIPT, html::SCRIPT)))
        .route("/style.css", get(async || respond(StatusCode::OK, STYLE, synod_net::html::STYLE)))
        .fallback(async || nothing_here());
    let all = Router::new().route("/jobs", get(list_page)).nest("/jobs/", below);
    all.layer(from_fn(only_get)).layer(from_fn_with_state(access, admit)).with_state(page)
}

async fn admit(State(access): State<JobAccess>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    match access.viewer(&parts).await {
        Ok(viewer) => parts.extensions.insert(viewer),
        Err(error) => return error.into_response(),
    };
    next.run(Request::from_parts(parts, body)).await
}

async fn only_get(request: Request, next: Next) -> Response {
    if request.method() == Method::GET {
        return next.run(request).await;
    }
    let refused = respond(StatusCode::METHOD_NOT_ALLOWED, TEXT, "method not allowed: use GET\n");
    ([(ALLOW, HeaderValue::from_static("GET"))], refused).into_response()
}

async fn list_page(State(page): State<JobsPage>, Extension(viewer): Extension<Viewer>) -> Response {
    page.answer(viewer, Wanted::ListPage, HTML).await
}

async fn list_json(State(page): State<JobsPage>, Extension(viewer): Extension<Viewer>) -> Response {
    page.answer(viewer, Wanted::ListJson, JSON).await
}

async fn job_page(
    State(page): State<JobsPage>,
    Extension(viewer): Extension<Viewer>,
    JobName(job): JobName,
) -> Response {
    page.answer(viewer, Wanted::JobPage(job), HTML).await
}

async fn job_json(
    State(page): State<JobsPage>,
    Extension(viewer): Extension<Viewer>,
    JobName(job): JobName,
) -> Response {
    page.answer(viewer, Wanted::JobJson(job), JSON).await
}

/// The job that a path names.
struct JobName(JobId);

impl<S: Send + Sync> FromRequestParts<S> for JobName {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let name = Path::<String>::from_request_parts(parts, state).await;
        let job = name.ok().and_then(|Path(name)| name.parse().ok());
        job.map(JobName).ok_or_else(nothing_here)
    }
}

impl JobsPage {
    async fn answer(&self, viewer: Viewer, wanted: Wanted, content_type: &'static str) -> Response {
        match tokio::time::timeout(QUERY_TIMEOUT, self.ask(viewer, wanted)).await {
            Ok(Ok(Some(body))) => respond(StatusCode::OK, content_type, body),
            Ok(Ok(None)) => respond(StatusCode::NOT_FOUND, TEXT, "job not found\n"),
            Ok(Err(Busy)) | Err(_) => {
                let why = "the job records are temporarily unavailable; try again\n";
                let refused = respond(StatusCode::SERVICE_UNAVAILABLE, TEXT, why);
                ([(RETRY_AFTER, HeaderValue::from_static("5"))], refused).into_response()
            }
        }
    }

    async fn ask(&self, viewer: Viewer, wanted: Wanted) -> Result<Option<Bytes>, Busy> {
        let (answer, answered) = oneshot::channel();
        self.send(Question { wanted, viewer, answer })?;
        // A view that has just exited as idle drops the request; a retry starts a new view.
        answered.await.map_err(|_| Busy)
    }

    /// Sends a request to the view, starting one if none is running.
    fn send(&self, question: Question) -> Result<(), Busy> {
        let mut status_view = lock(&self.shared.status_view);
        let question = match status_view.as_ref().map(|status_view| status_view.try_reserve()) {
            Some(Ok(place)) => {
                place.send(question);
                return Ok(());
            }
            Some(Err(mpsc::error::TrySendError::Full(()))) => return Err(Busy),
            Some(Err(mpsc::error::TrySendError::Closed(()))) | None => question,
        };
        let (sender, questions) = mpsc::channel(MAX_WAITING);
        (self.shared.start)(questions).map_err(|error| {
            tracing::warn!("jobs: cannot start a thread for the status page: {error}");
            Busy
        })?;
        sender.try_send(question).map_err(|_| Busy)?;
        *status_view = Some(sender);
        Ok(())
    }
}

/// The view cannot answer now.
#[derive(Debug)]
struct Busy;

fn nothing_here() -> Response {
    respond(StatusCode::NOT_FOUND, TEXT, "404 page not found\n")
}

fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static(content_type)),
        (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ];
    let guards = SECURITY_HEADERS
        .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
    let body: Body = body.into();
    (status, headers, guards, body).into_response()
}

/// Restrict the browser, in case text from a job is malicious.
const SECURITY_HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
         img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
];

const TEXT: &str = "text/plain; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";
const JSON: &str = "application/json";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

#[cfg(test)]
mod tests {
    use super::*;
    use synod_client::{Embedded, NodeHandle};
    use tower::ServiceExt;

    #[tokio::test]
    async fn only_well_formed_names_reach_the_records() {
        // There is no node behind it: who asks for records hears that they cannot be read.
        let (node, _) = NodeHandle::new(1);
        let pages = routes(Embedded::new(node), JobAccess::Open, "n1".into(), Html::default());
        for (path, status) in [
            ("/jobs", StatusCode::SERVICE_UNAVAILABLE),
            ("/jobs/", StatusCode::SERVICE_UNAVAILABLE),
            ("/jobs/app.js", StatusCode::OK),
            ("/jobs/style.css", StatusCode::OK),
            ("/jobs/01ab-2c", StatusCode::SERVICE_UNAVAILABLE),
            ("/jobs/api/v1/jobs", StatusCode::SERVICE_UNAVAILABLE),
            ("/jobs/api/v1/jobs/01ab-2c", StatusCode::SERVICE_UNAVAILABLE),
            ("/jobs/../x", StatusCode::NOT_FOUND),
            ("/jobs/%3Cscript%3E", StatusCode::NOT_FOUND),
            ("/jobs/%ff", StatusCode::NOT_FOUND),
            ("/jobs/01ab-2c/x", StatusCode::NOT_FOUND),
            ("/jobs/api/v1/jobs/", StatusCode::NOT_FOUND),
            ("/jobs/api/v1/jobsx", StatusCode::NOT_FOUND),
            ("/jobs/api/v2/jobs", StatusCode::NOT_FOUND),
        ] {
            for (method, status) in
                [(Method::GET, status), (Method::HEAD, StatusCode::METHOD_NOT_ALLOWED)]
            {
                let request = axum::http::Request::builder().method(method).uri(path);
                let request = request.body(Body::empty()).unwrap();
                let answer = pages.clone().oneshot(request).await.unwrap();
                assert_eq!(answer.status(), status, "{path}");
                assert!(answer.headers().contains_key("content-security-policy"), "{path}");
            }
        }
    }
}

//! The HTTP transport of the object store client: hyper, with rustls, ring and the system's CA certificates.
//! `AWS_ALLOW_HTTP` permits connections without TLS.
//!
//! The client decides on retries by the error kind or status returned here. It retries requests, but rarely
//! failed bodies, so each response is buffered in full and its status corrected (`status.rs`). No request
//! asks for more than a few MiB.

use std::error::Error as _;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Method;
use hyper::body::{Body as _, Incoming};
use hyper::http::response::Parts;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::legacy::{Client, Error, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::aws::AwsCredential;
use object_store::client::{
    ClientConfigKey, HttpClient, HttpConnector as Connector, HttpError, HttpErrorKind, HttpRequest,
    HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientOptions, CredentialProvider, Result};
use tonic::async_trait;

use super::{keys, signing, status};

/// A server that does not take the connection is given up after this.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// The most that is preallocated from a response's declared length.
const MOST_RESERVED: u64 = 8 << 20;
/// The idle time and probe interval of TCP keepalive. Three unanswered probes close the connection.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Connections that nobody uses are closed after this: servers close theirs, too.
const IDLE_LIMIT: Duration = Duration::from_secs(20);

/// Response timeouts, and what follows a lost response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// From the first byte of a request to the first of its answer; a part of an upload is a request.
    pub answer: Duration,
    /// From one piece of an answer to the next one. Twice this is within the client's retry timeout.
    pub piece: Duration,
    /// For the whole response to completing a multipart upload, which may take minutes.
    pub completion: Duration,
    /// Between chunks of that response. The store sends whitespace meanwhile, at an unspecified interval.
    pub completion_piece: Duration,
    /// Whether a request is sent once more if its response is lost. The client alone does not do that for a
    /// deletion, or if noticing the loss took longer than its retry timeout.
    pub resends_unanswered: bool,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            answer: Duration::from_secs(120),
            piece: Duration::from_secs(12),
            completion: Duration::from_secs(600),
            completion_piece: Duration::from_secs(60),
            resends_unanswered: false,
        }
    }
}

/// Provides the signing credentials.
type Credentials = Weak<dyn CredentialProvider<Credential = AwsCredential>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Http {
    pub limits: Limits,
    /// Set once the client is built. Weak, because the client owns the provider, which may hold its own
    /// connection to a credentials endpoint.
    pub credentials: Arc<OnceLock<Credentials>>,
}

impl Connector for Http {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp);
        let plain = allowed.as_deref() == Some("true");
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_LIMIT));
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        tcp.set_keepalive_retries(Some(3));
        let tls = HttpsConnectorBuilder::new()
            .with_provider_and_native_roots(synod_client::tls::provider());
        Ok(match tls {
            Ok(tls) => {
                let schemes = if plain { tls.https_or_http() } else { tls.https_only() };
                let tls: HttpsConnector<HttpConnector> = schemes.enable_http1().wrap_connector(tcp);
                HttpClient::new(Service { client: client(tls), http: self.clone() })
            }
            // Plain HTTP works without CA certificates.
            Err(_) if plain => HttpClient::new(Service { client: client(tcp), http: self.clone() }),
            Err(error) => {
                return Err(object_store::Error::Generic { store: "S3", source: Box::new(error) });
            }
        })
    }
}

fn client<C: Connect + Clone>(connector: C) -> Client<C, HttpRequestBody> {
    Client::builder(TokioExecutor::new())
        .pool_idle_timeout(IDLE_LIMIT)
        .pool_timer(TokioTimer::new())
        .build(connector)
}

#[derive(Debug)]
struct Service<C> {
    client: Client<C, HttpRequestBody>,
    http: Http,
}

#[async_trait]
impl<C: Connect + Clone + std::fmt::Debug + Send + Sync + 'static> HttpService for Service<C> {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Http { limits, credentials } = &self.http;
        if keys::put_in_place(&mut request)
            && let Some(credentials) = credentials.get().and_then(Weak::upgrade)
        {
            let unknown = |error| HttpError::new(HttpErrorKind::Unknown, error);
            let credential = credentials.get_credential().await.map_err(unknown)?;
            signing::sign_again(&mut request, &credential)
                .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        }
        let query = request.uri().query().unwrap_or_default();
        let is_listing = request.method() == Method::GET && query.contains("list-type=2");
        let is_post = request.method() == Method::POST;
        let completes = is_post && query.contains("uploadId=");
        let (head, body) = if completes {
            let asked = self.client.request(request);
            let all = exchange(asked, limits.completion, limits.completion_piece);
            within(limits.completion, all).await?
        } else {
            let send =
                |request| exchange(self.client.request(request), limits.answer, limits.piece);
            match send(request.clone()).await {
                Err(error) if limits.resends_unanswered && is_unanswered(&error) => {
                    tracing::info!("repeating a request to the object store: {error}");
                    send(request).await?
                }
                answer => answer?,
            }
        };
        let (mut head, mut body) = status::of(is_post, head, body);
        if is_listing && head.status.is_success() {
            body = keys::set_aside(&body, &mut head.extensions)
                .map_err(|error| HttpError::new(HttpErrorKind::Decode, error))?;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// An answer with all of its body.
async fn exchange(
    asked: ResponseFuture,
    answer_limit: Duration,
    piece_limit: Duration,
) -> Result<(Parts, Bytes), HttpError> {
    let answer = within(answer_limit, async { asked.await.map_err(failed) }).await?;
    let (head, body) = answer.into_parts();
    Ok((head, whole(body, piece_limit).await?))
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, HttpError>>,
) -> Result<T, HttpError> {
    let late = |late| HttpError::new(HttpErrorKind::Timeout, late);
    tokio::time::timeout(limit, work).await.map_err(late)?
}

/// Reads a whole response body. The client retries an interrupted or stalled one if the request is
/// idempotent.
async fn whole(mut body: Incoming, limit: Duration) -> Result<Bytes, HttpError> {
    let length = body.size_hint().lower().min(MOST_RESERVED);
    let mut bytes = BytesMut::with_capacity(usize::try_from(length).unwrap_or_default());
    loop {
        let next = tokio::time::timeout(limit, body.frame()).await.map_err(|_| {
            let what = format!("the response stalled: no data received for {} s", limit.as_secs());
            HttpError::new(HttpErrorKind::Timeout, Unanswered(what))
        })?;
        let Some(frame) = next else { return Ok(bytes.freeze()) };
        let frame = frame.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
        // Trailers say nothing that is needed.
        if let Ok(piece) = frame.into_data() {
            bytes.extend_from_slice(&piece);
        }
    }
}

/// Whether the store was reached, but its response did not arrive in full.
fn is_unanswered(error: &HttpError) -> bool {
    matches!(
        error.kind(),
        HttpErrorKind::Request | HttpErrorKind::Timeout | HttpErrorKind::Interrupted
    )
}

/// Classifies a request that got no response, for the client's retry logic.
fn failed(error: Error) -> HttpError {
    // The outermost error says little, and only that one would be shown.
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    let kind = match error.is_connect() {
        // A retry cannot fix a certificate error.
        true if text.contains("certificate") => {
            text += "; certificates are verified against the system's CAs, or the file in \
                     SSL_CERT_FILE (AWS_CA_BUNDLE is ignored)";
            HttpErrorKind::Unknown
        }
        true => HttpErrorKind::Connect,
        false => HttpErrorKind::Request,
    };
    HttpError::new(kind, Unanswered(text))
}

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unanswered(String);

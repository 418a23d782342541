//! HTTP for the client of object stores: hyper, with TLS by rustls and ring and the certificates that this
//! machine trusts. Who may be spoken to without TLS is said by `AWS_ALLOW_HTTP`.
//!
//! Which failures are tried again is decided by the client, by the kind of error or the status it is given
//! here. It does so for requests, and for few bodies: so an answer is one only when all of it is there,
//! and what it truly says is its status (`status.rs`). Nobody asks for more than some MiB in one.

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
/// What an answer says of its own length is believed up to this.
const MOST_RESERVED: u64 = 8 << 20;
/// A connection on which nothing comes is asked after this, in the same distance again, and given up after
/// the third question.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Connections that nobody uses are closed after this: servers close theirs, too.
const IDLE_LIMIT: Duration = Duration::from_secs(20);

/// How long is waited for an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// From the first byte of a request to the first of its answer; a part of an upload is a request.
    pub answer: Duration,
    /// From one piece of an answer to the next one. Twice this is within the client's retry timeout.
    pub piece: Duration,
    /// The whole answer to the request that makes an object of its parts: that may take a store minutes.
    pub completion: Duration,
    /// From one piece of that answer to the next one: meanwhile the store sends blanks, nobody says how
    /// often.
    pub completion_piece: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            answer: Duration::from_secs(120),
            piece: Duration::from_secs(12),
            completion: Duration::from_secs(600),
            completion_piece: Duration::from_secs(60),
        }
    }
}

/// Gives the key that somebody signs with.
type Credentials = Weak<dyn CredentialProvider<Credential = AwsCredential>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Http {
    pub limits: Limits,
    /// Who asks: known as soon as the client is. That holds it, and it may hold a connection of its own to
    /// where keys are given out.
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
        let tls = HttpsConnectorBuilder::new().with_native_roots();
        Ok(match tls {
            Ok(tls) => {
                let schemes = if plain { tls.https_or_http() } else { tls.https_only() };
                let tls: HttpsConnector<HttpConnector> = schemes.enable_http1().wrap_connector(tcp);
                HttpClient::new(Service { client: client(tls), http: self.clone() })
            }
            // A machine that trusts nobody can still speak to one that asks for no trust.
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
        let asked = self.client.request(request);
        let (head, body) = if completes {
            let all = exchange(asked, limits.completion, limits.completion_piece);
            within(limits.completion, all).await?
        } else {
            exchange(asked, limits.answer, limits.piece).await?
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

/// All bytes of an answer. One that breaks off or stands still may be asked for again: if asking twice does
/// no harm, which the client knows.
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

/// What the client is to know of a request that got no answer.
fn failed(error: Error) -> HttpError {
    // The outermost error says little, and only that one would be shown.
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    let kind = match error.is_connect() {
        // No try will make it trusted.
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

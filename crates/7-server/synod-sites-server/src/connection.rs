//! A reusable HTTP/1.1 connection, whose requests time out only if they make no progress.

use std::convert::Infallible;
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{FutureExt, stream};
use hyper::StatusCode;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::CONTENT_LENGTH;
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use synod_client::Access;
use synod_client::remote::connect;
use synod_client::tls::reason_of_io;
use synod_redis::sites::SiteError;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::message::{IDLE_TIMEOUT, read_body, refused, timed_out, unavailable};

/// Closes when it is dropped.
pub(crate) struct Connection {
    sender: SendRequest<Body>,
    driver: AbortHandle,
    used_at: Instant,
}

impl Connection {
    pub async fn open(url: &str, access: &Access) -> Result<Self, SiteError> {
        let connected = timeout(CONNECT_TIMEOUT, connect(url, access).boxed()).await;
        let stream = connected.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let stream = stream.map_err(|error| unavailable(format!("cannot connect: {error}")))?;
        let (sender, driver) = handshake(TokioIo::new(stream)).boxed().await.map_err(describe)?;
        let driver = tokio::spawn(driver.boxed()).abort_handle();
        Ok(Connection { sender, driver, used_at: Instant::now() })
    }

    /// Servers and firewalls close idle connections.
    pub fn is_reusable(&self) -> bool {
        !self.sender.is_closed() && self.used_at.elapsed() < IDLE_TIMEOUT
    }

    pub async fn exchange(
        &mut self,
        head: Builder,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), SiteError> {
        // Progress is not visible while buffers drain.
        let drain_seconds = body.len().min(BUFFERED_BYTES) / MIN_BYTES_PER_SECOND;
        let limit = IDLE_TIMEOUT + Duration::from_secs(drain_seconds as u64);
        let progress = Arc::new(Notify::new());
        let request = head.header(CONTENT_LENGTH, body.len()).body(chunks(body, progress.clone()));
        let request = request.map_err(refused)?;
        let mut response = pin!(async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        });
        let response = loop {
            tokio::select! {
                biased;
                response = &mut response => break response.map_err(describe)?,
                () = progress.notified() => {}
                () = sleep(limit) => return Err(timed_out()),
            }
        };
        let (status, body) = (response.status(), read_body(Body::new(response.into_body())).await?);
        self.used_at = Instant::now();
        Ok((status, body))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Notifies `progress` whenever the connection takes a chunk.
fn chunks(mut rest: Bytes, progress: Arc<Notify>) -> Body {
    Body::from_stream(stream::iter(std::iter::from_fn(move || {
        progress.notify_one();
        let chunk = rest.split_to(rest.len().min(CHUNK_BYTES));
        (!chunk.is_empty()).then_some(Ok::<_, Infallible>(chunk))
    })))
}

/// A server rejects a client certificate only after the handshake, so the cause may be a TLS alert.
fn describe(error: hyper::Error) -> SiteError {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    match causes.find_map(|cause| cause.downcast_ref::<std::io::Error>()) {
        Some(cause) => unavailable(reason_of_io(cause).unwrap_or_else(|| cause.to_string())),
        None => unavailable(error),
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 64 * 1024;
/// An estimate for hyper and the kernel together, on a slow link.
const BUFFERED_BYTES: usize = 1024 * 1024;
const MIN_BYTES_PER_SECOND: usize = 4 * 1024;

//! One POST to the webhook. No redirect is followed, and of the answer only its status is read.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Request, StatusCode};
use synod_alerts::Webhook;
use synod_client::Access;
use synod_client::tls::Tls;
use synod_net::http_client::HttpClient;

/// Why the webhook may not have a message. The text has no secret in it.
pub(super) enum PostError {
    /// The webhook objects to the request itself.
    Rejected(String),
    /// It cannot take requests just now, or its answer is unknown.
    Failed(String),
}

pub(super) async fn post(webhook: Webhook, body: Vec<u8>) -> Result<(), PostError> {
    match tokio::time::timeout(TIMEOUT, send(&webhook, body)).await {
        Ok(Ok(status)) if status.is_success() => Ok(()),
        Ok(Ok(status)) => {
            let reason = format!("received HTTP status {status}");
            let is_busy =
                matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
            match status.is_client_error() && !is_busy {
                true => Err(PostError::Rejected(reason)),
                false => Err(PostError::Failed(reason)),
            }
        }
        Ok(Err(error)) => Err(PostError::Failed(error.to_string())),
        Err(_) => Err(PostError::Failed(format!("no response within {TIMEOUT:?}"))),
    }
}

async fn send(webhook: &Webhook, body: Vec<u8>) -> io::Result<StatusCode> {
    let (host, target) = webhook.host_and_target();
    let mut request = Request::post(target)
        .header(HOST, host)
        .header(CONTENT_TYPE, synod_net::response::JSON)
        .header(USER_AGENT, concat!("Synod/", env!("CARGO_PKG_VERSION")));
    if let Some(authorization) = &webhook.authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    let request = request.body(Bytes::from(body)).map_err(io::Error::other)?;
    let mut access = Access::default();
    if webhook.authorities.is_some() {
        let trust = webhook.trust().map_err(io::Error::other)?;
        access.tls = Some(Tls::new(&trust, None).map_err(io::Error::other)?);
    }
    let response = HttpClient::new(&access).send(&webhook.endpoint(), request).await;
    response.map(|response| response.status()).map_err(io::Error::other)
}

const TIMEOUT: Duration = Duration::from_secs(10);

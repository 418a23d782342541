//! An HTTP/1.1 client for health checks, webhooks, the console and the command line.
//!
//! Each request has its own connection, which closes when its future ends or is dropped. A request is sent
//! as it is: the caller sets `Host`, follows redirects and applies a timeout.

use std::io;
use std::pin::pin;

use axum::body::Body;
use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use synod_client::Access;
use synod_client::remote::connect;
use thiserror::Error;

/// Sends requests over TCP or TLS.
pub struct HttpClient<'a> {
    access: &'a Access,
    http: http1::Builder,
}

/// Why there is no complete response.
#[derive(Debug, Error)]
pub enum HttpError {
    /// The request was not sent.
    #[error(transparent)]
    Connect(#[from] io::Error),
    /// The server may have received the request.
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error("length limit exceeded")]
    BodyTooLarge { max_bytes: usize },
}

impl<'a> HttpClient<'a> {
    /// Connects with the TLS settings of `access`. Its credentials are not sent.
    pub fn new(access: &'a Access) -> Self {
        HttpClient { access, http: http1::Builder::new() }
    }

    /// Accepts the responses that Go's client accepts, and writes header names as it does.
    #[must_use]
    pub fn go_compatible(mut self) -> Self {
        self.http.title_case_headers(true).max_headers(MAX_GO_RESPONSE_HEADERS);
        self.http.allow_obsolete_multiline_headers_in_responses(true);
        self.http.allow_spaces_after_header_name_in_responses(true);
        self
    }

    /// Returns the status and headers without reading the body. `endpoint` is `host:port` or a URL.
    pub async fn send(
        &self,
        endpoint: &str,
        request: Request<Bytes>,
    ) -> Result<Response<()>, HttpError> {
        Ok(self.exchange(endpoint, request, None).await?.map(drop))
    }

    /// Returns the whole response, if its body has at most `max_bytes`.
    pub async fn fetch(
        &self,
        endpoint: &str,
        request: Request<Bytes>,
        max_bytes: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        self.exchange(endpoint, request, Some(max_bytes)).await
    }

    /// Reads the body only if there is a limit for it.
    async fn exchange(
        &self,
        endpoint: &str,
        request: Request<Bytes>,
        max_bytes: Option<usize>,
    ) -> Result<Response<Bytes>, HttpError> {
        let stream = TokioIo::new(connect(endpoint, self.access).await?);
        let (mut sender, connection) = self.http.handshake(stream).boxed().await?;
        let response = sender.send_request(request.map(Body::from));
        let read = async {
            let (head, mut body) = response.await?.into_parts();
            let mut bytes = Vec::new();
            while let Some(max_bytes) = max_bytes
                && let Some(frame) = body.frame().await
            {
                bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
                if bytes.len() > max_bytes {
                    return Err(HttpError::BodyTooLarge { max_bytes });
                }
            }
            Ok(Response::from_parts(head, bytes.into()))
        };
        drive(connection.boxed(), read).await
    }
}

/// Polls a connection until the response is there, which may be only after the connection has ended.
pub async fn drive<T>(connection: impl Future, response: impl Future<Output = T>) -> T {
    let mut response = pin!(response);
    tokio::select! {
        response = &mut response => return response,
        _ = connection => {}
    }
    response.await
}

const MAX_GO_RESPONSE_HEADERS: usize = 1000;

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers every request with five bytes of a body that claims to have `length`.
    async fn server(length: usize) -> String {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\nhello");
        tokio::spawn(async move {
            loop {
                let mut stream = BufReader::new(socket.accept().await.unwrap().0);
                while stream.read_line(&mut String::new()).await.unwrap() > 2 {}
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        address
    }

    #[tokio::test]
    async fn a_body_is_limited_and_read_only_on_request() {
        let (access, whole, truncated) = (Access::default(), server(5).await, server(9).await);
        let (client, get) = (HttpClient::new(&access), Request::default);
        assert_eq!(client.fetch(&whole, get(), 5).await.unwrap().into_body(), "hello");
        assert!(matches!(
            client.fetch(&whole, get(), 4).await,
            Err(HttpError::BodyTooLarge { .. })
        ));
        assert!(matches!(client.fetch(&truncated, get(), 9).await, Err(HttpError::Http(_))));
        assert_eq!(client.send(&truncated, get()).await.unwrap().status(), 200);
    }
}

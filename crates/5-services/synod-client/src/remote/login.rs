//! Password authentication: obtains a token and attaches it to every request.
//!
//! A token becomes invalid when it is unused for a while, when the server restarts, or when users or roles
//! change. The server rejects it before doing anything else, so any request can be retried with a new
//! token.

use std::time::Duration;

use synod_proto::etcdserverpb::AuthenticateRequest;
use synod_proto::etcdserverpb::auth_client::AuthClient;
use tokio::sync::Mutex;
use tonic::Status;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport;

use super::access::Credentials;

/// A user's credentials and cached token.
#[derive(Debug)]
pub(super) struct Login {
    credentials: Credentials,
    /// Locked during authentication, so that concurrent requests authenticate only once.
    token: Mutex<Token>,
}

/// The token to attach to requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Token {
    /// Not requested yet, or invalidated.
    #[default]
    Unknown,
    /// Authentication is disabled on the server.
    NotNeeded,
    Given(HeaderValue),
}

impl Login {
    pub fn new(credentials: Credentials) -> Login {
        Login { credentials, token: Mutex::default() }
    }

    /// Returns the cached token, or gets one from `server`. A token is valid on all members.
    pub async fn token(
        &self,
        server: &transport::Channel,
        request_timeout: Duration,
    ) -> Result<Token, Status> {
        let mut token = self.token.lock().await;
        if *token == Token::Unknown {
            let Credentials { user, password } = self.credentials.clone();
            let request = AuthenticateRequest { name: user, password };
            let mut server = AuthClient::new(server.clone());
            // All requests wait for this one. It fails before they time out, so they can try another node.
            let limit = MIN_AUTHENTICATE_TIMEOUT.max(request_timeout / 3);
            let response = tokio::time::timeout(limit, server.authenticate(request)).await;
            let late = || Status::unavailable("the authentication request timed out");
            *token = match response.unwrap_or_else(|_| Err(late())) {
                Ok(response) => Token::of(&response.into_inner().token)?,
                Err(status) if status.message() == NOT_ENABLED => Token::NotNeeded,
                Err(status) => return Err(status),
            };
        }
        Ok(token.clone())
    }

    /// Makes the next request authenticate again.
    pub async fn invalidate_any(&self) {
        *self.token.lock().await = Token::Unknown;
    }

    /// Discards a token that the server has rejected.
    pub async fn invalidate(&self, refused: &Token) {
        let mut token = self.token.lock().await;
        // Another request may already have replaced it.
        if *token == *refused {
            *token = Token::Unknown;
        }
    }
}

impl Token {
    fn of(text: &str) -> Result<Token, Status> {
        let token = HeaderValue::from_str(text);
        let mut token = token.map_err(|_| {
            Status::internal("the server returned an auth token that is not valid text")
        })?;
        // Keeps it out of `Debug` output and the HPACK table.
        token.set_sensitive(true);
        Ok(Token::Given(token))
    }
}

/// Whether the error means that a new token is needed.
pub(super) fn is_token_error(message: &str) -> bool {
    STALE_TOKEN_ERRORS.contains(&message)
}

/// Whether a watch may have been rejected for its token. Before 3.6, etcd reports only "permission denied".
pub(super) fn may_be_token_error(reason: &str) -> bool {
    is_token_error(reason) || reason == DENIED
}

pub(super) const LOGIN_FAILED: &str =
    "etcdserver: authentication failed, invalid user ID or password";
pub(super) const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
const DENIED: &str = "etcdserver: permission denied";
const STALE_TOKEN_ERRORS: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    // Authentication was enabled after we found it disabled.
    "etcdserver: user name is empty",
];

/// The connection to a server on which each request carries a token, if there is one.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    server: transport::Channel,
    token: Token,
}

impl Channel {
    pub(super) fn new(server: transport::Channel, token: Token) -> Channel {
        Channel { server, token }
    }
}

impl Service<Request<tonic::body::Body>> for Channel {
    type Response = Response<tonic::body::Body>;
    type Error = transport::Error;
    type Future = transport::channel::ResponseFuture;

    fn poll_ready(
        &mut self,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), Self::Error>> {
        self.server.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<tonic::body::Body>) -> Self::Future {
        if let Token::Given(token) = &self.token {
            request.headers_mut().insert("token", token.clone());
        }
        self.server.call(request)
    }
}

/// Hashing a password takes a server a tenth of a second, and it hashes one at a time.
const MIN_AUTHENTICATE_TIMEOUT: Duration = Duration::from_secs(3);

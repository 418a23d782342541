//! Where users have passwords: the token that a server gives for one, which goes with every request.
//!
//! A token ends when it was not used for a while, when the server starts anew, or when somebody changes users
//! or roles. The server refuses it then before it does anything, so the request can be sent again with a new
//! one, whatever it asks for.

use synod_proto::etcdserverpb::AuthenticateRequest;
use synod_proto::etcdserverpb::auth_client::AuthClient;
use tokio::sync::Mutex;
use tonic::Status;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport;

use super::access::Credentials;

/// A user, and the token that it has.
#[derive(Debug)]
pub(super) struct Login {
    credentials: Credentials,
    /// Held while a new one is asked for: of many requests that need one the first asks.
    token: Mutex<Token>,
}

/// What a request has to carry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Token {
    /// Nobody has asked yet.
    #[default]
    Unknown,
    /// Nothing: the server asks nobody who it is.
    NotNeeded,
    /// This.
    Given(HeaderValue),
}

impl Login {
    pub fn new(credentials: Credentials) -> Login {
        Login { credentials, token: Mutex::default() }
    }

    /// The token, from this server if there is none. It is good for all of the cluster.
    pub async fn token(&self, server: &transport::Channel) -> Result<Token, Status> {
        let mut token = self.token.lock().await;
        if *token == Token::Unknown {
            let Credentials { user, password } = self.credentials.clone();
            let request = AuthenticateRequest { name: user, password };
            let mut server = AuthClient::new(server.clone());
            // All requests wait for this one.
            let answer = tokio::time::timeout(PATIENCE, server.authenticate(request)).await;
            let late = || Status::unavailable("the authentication request timed out");
            *token = match answer.unwrap_or_else(|_| Err(late())) {
                Ok(answer) => Token::of(&answer.into_inner().token)?,
                Err(status) if status.message() == NOT_ENABLED => Token::NotNeeded,
                Err(status) => return Err(status),
            };
        }
        Ok(token.clone())
    }

    /// The next request asks for a new one.
    pub async fn forget_any(&self) {
        *self.token.lock().await = Token::Unknown;
    }

    /// The server does not take this one any more.
    pub async fn forget(&self, refused: &Token) {
        let mut token = self.token.lock().await;
        // Somebody else may have been faster.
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
        // It is not printed, nor kept where headers are remembered.
        token.set_sensitive(true);
        Ok(Token::Given(token))
    }
}

/// Whether a server has refused a request because of its token, and would take it with a new one.
pub(super) fn is_of_token(message: &str) -> bool {
    STALE.contains(&message)
}

/// Whether it may be the token that a watch was refused for. An etcd before 3.6 does not tell.
pub(super) fn may_be_of_token(reason: &str) -> bool {
    is_of_token(reason) || reason == DENIED
}

const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
const DENIED: &str = "etcdserver: permission denied";
const STALE: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    // Users were turned on after we had asked.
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
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(3);

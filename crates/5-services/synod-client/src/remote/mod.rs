//! `Kv` served over gRPC by a remote Synod or by an etcd cluster, through one or many endpoints.
//!
//! Each call declares a [`RetryPolicy`], which `retry.rs` applies: a read or keep-alive moves to the next
//! endpoint after any endpoint failure, and a write only if it certainly was not applied. Conversions are
//! in `../wire.rs` and `status.rs`, connections in `endpoint.rs`, watch resumption in `watch.rs`, and
//! requests outside `Kv` in `admin.rs`.

mod access;
mod admin;
mod connector;
mod endpoint;
mod login;
mod retry;
mod status;
#[cfg(test)]
mod tests;
mod unary;
mod watch;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use synod_base::{LeaseId, address};
use synod_proto::etcdserverpb::kv_client::KvClient;
use synod_proto::etcdserverpb::lease_client::LeaseClient;
use synod_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use synod_request::kv::{
    DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RangeResult, TxnRequest, TxnResult,
};
use synod_request::{LeaseTimeToLive, RequestError, WatchSpec};
use tokio::time::Instant;
use tonic::metadata::MetadataValue;

use crate::error::ClientError;
use crate::kv::{Answer, Backend, Consistency, Deleted, Kv, LeaseGranted};
use crate::watcher::Watcher;
use crate::wire;

use endpoint::{Endpoint, KEEP_ALIVE, KeepAlive};
use login::{Channel, Login, Token};
use retry::Retry;

pub use access::{Access, Credentials};
pub use admin::EndpointStatus;
pub use connector::{Connection, connect, connect_for_http2};
pub use unary::MessageStream;
pub(crate) use watch::RemoteWatch;

/// The only bound on the size of a range response.
const MAX_RESPONSE_BYTES: usize = 256 * 1024 * 1024;

/// If a caller cancels a request after waiting this long, the next request goes to another endpoint.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(500);

/// The timeouts of a [`Remote`].
#[derive(Clone, Debug)]
pub struct RemoteOptions {
    /// To open a connection.
    pub connect_timeout: Duration,
    /// For one attempt at one endpoint. The server's own timeout is shorter.
    pub request_timeout: Duration,
}

impl Default for RemoteOptions {
    fn default() -> Self {
        RemoteOptions {
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(10),
        }
    }
}

/// A client of a cluster.
#[derive(Clone, Debug)]
pub struct Remote {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    endpoints: Vec<Endpoint>,
    /// The index of the endpoint that responded last.
    preferred: AtomicUsize,
    options: RemoteOptions,
    /// `None` without credentials.
    login: Option<Login>,
}

/// Whether a request may be retried after an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RetryPolicy {
    Idempotent,
    OnlyIfNotApplied,
}

impl Remote {
    /// A client of these endpoints: `host:port`, `http://host:port` or `https://host:port`, each alone or in
    /// a list with commas; an empty one is left out. Connects on first use; call it inside a tokio runtime.
    pub fn new<S: AsRef<str>>(
        endpoints: &[S],
        options: RemoteOptions,
    ) -> Result<Self, ClientError> {
        Remote::with_access(endpoints, options, &Access::default())
    }

    /// Like [`Remote::new`], with TLS settings or credentials.
    pub fn with_access<S: AsRef<str>>(
        endpoints: &[S],
        options: RemoteOptions,
        access: &Access,
    ) -> Result<Self, ClientError> {
        Remote::with_keep_alive(endpoints, options, access, KEEP_ALIVE)
    }

    fn with_keep_alive<S: AsRef<str>>(
        endpoints: &[S],
        options: RemoteOptions,
        access: &Access,
        keep_alive: KeepAlive,
    ) -> Result<Self, ClientError> {
        let endpoints = address::endpoints(endpoints);
        let open = |endpoint: &String| Endpoint::open(endpoint, access, &options, keep_alive);
        let endpoints: Result<Vec<Endpoint>, ClientError> = endpoints.iter().map(open).collect();
        let endpoints = endpoints?;
        if endpoints.is_empty() {
            return Err(ClientError::BadEndpoint { endpoint: String::new() });
        }
        let preferred = AtomicUsize::new(0);
        let login = access.credentials.clone().map(Login::new);
        Ok(Remote { shared: Arc::new(Shared { endpoints, preferred, options, login }) })
    }

    /// A client that logs in as another user, on the same connections.
    #[doc(hidden)]
    #[must_use]
    pub fn with_credentials(&self, credentials: Credentials) -> Remote {
        let shared = Shared {
            endpoints: self.shared.endpoints.clone(),
            preferred: AtomicUsize::new(self.preferred()),
            options: self.shared.options.clone(),
            login: Some(Login::new(credentials)),
        };
        Remote { shared: Arc::new(shared) }
    }

    /// The endpoints' URLs, in the order given.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.shared.endpoints.iter().map(|endpoint| endpoint.url.as_str())
    }

    pub(crate) fn endpoint(&self, index: usize) -> &Endpoint {
        &self.shared.endpoints[index % self.shared.endpoints.len()]
    }

    pub(crate) fn endpoint_count(&self) -> usize {
        self.shared.endpoints.len()
    }

    pub(crate) fn preferred(&self) -> usize {
        self.shared.preferred.load(Ordering::Relaxed)
    }

    fn prefer(&self, index: usize) {
        self.shared.preferred.store(index, Ordering::Relaxed);
    }

    /// Makes later requests start at another endpoint, even if the failed request is not retried.
    fn avoid(&self, index: usize) {
        let next = (index + 1) % self.endpoint_count();
        let preferred = &self.shared.preferred;
        // Keep the choice if another request has already changed it.
        preferred.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    /// Sends a request to the preferred endpoint, and fails over to the others as `policy` allows.
    async fn send<T, F>(
        &self,
        policy: RetryPolicy,
        call: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, tonic::Status>> + Send,
    {
        self.send_and_read(policy, call, Ok).await
    }

    /// Like `send`, for responses that can contain an error, which `read` extracts.
    async fn send_and_read<A, T, F>(
        &self,
        policy: RetryPolicy,
        call: impl Fn(Channel) -> F + Send + Sync,
        read: impl Fn(A) -> Result<T, ClientError> + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<A, tonic::Status>> + Send,
    {
        let first = self.preferred();
        let mut retry = Retry::for_request(self.endpoint_count(), first, policy, Instant::now());
        loop {
            let index = retry.endpoint();
            let error = match self.send_once(index, policy, &call).await.map(&read) {
                Ok(Ok(response)) => {
                    self.prefer(index);
                    return Ok(response);
                }
                Ok(Err(error)) => {
                    self.avoid(index);
                    error
                }
                Err(error) => error,
            };
            tokio::time::sleep(retry.after(error, Instant::now())?).await;
        }
    }

    async fn send_once<T, F>(
        &self,
        index: usize,
        policy: RetryPolicy,
        call: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, tonic::Status>> + Send,
    {
        let endpoint = self.endpoint(index);
        let is_read = policy == RetryPolicy::Idempotent;
        let response = self.call_with_token(endpoint, &call);
        let mut guard =
            InFlightGuard { remote: self, index, since: Instant::now(), has_ended: false };
        let ended = tokio::time::timeout(self.shared.options.request_timeout, response).await;
        guard.has_ended = true;
        let error = match ended {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) => endpoint.to_error(&status, is_read),
            Err(_) if is_read => RequestError::ReadTimedOut.into(),
            Err(_) => RequestError::TimedOut.into(),
        };
        if error.is_endpoint_failure() {
            self.avoid(index);
        }
        Err(error)
    }
}

impl Remote {
    /// Calls one endpoint, and retries once if the token is stale.
    async fn call_with_token<T, F>(
        &self,
        endpoint: &Endpoint,
        call: &(impl Fn(Channel) -> F + Send + Sync),
    ) -> Result<T, tonic::Status>
    where
        F: Future<Output = Result<T, tonic::Status>> + Send,
    {
        let server = &endpoint.channel;
        let Some(login) = &self.shared.login else {
            return call(Channel::new(server.clone(), Token::NotNeeded)).await;
        };
        let timeout = self.shared.options.request_timeout;
        let token = login.token(server, timeout).await?;
        match call(Channel::new(server.clone(), token.clone())).await {
            Err(status) if login::is_token_error(status.message()) => {
                login.invalidate(&token).await;
                call(Channel::new(server.clone(), login.token(server, timeout).await?)).await
            }
            ended => ended,
        }
    }

    /// Invalidates the token and returns true if it may be why a watch was rejected.
    async fn should_retry_with_new_token(&self, reason: &str) -> bool {
        match &self.shared.login {
            Some(login) if login::may_be_token_error(reason) => {
                login.invalidate_any().await;
                true
            }
            _ => false,
        }
    }
}

/// Detects that a request was canceled while its endpoint was unresponsive.
struct InFlightGuard<'a> {
    remote: &'a Remote,
    index: usize,
    since: Instant,
    has_ended: bool,
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        // The caller's timeout was shorter than ours. Do not send the next request to the same endpoint.
        if !self.has_ended && self.since.elapsed() >= UNRESPONSIVE_AFTER {
            self.remote.avoid(self.index);
        }
    }
}

/// Makes a member without a leader reject the request at once, and end a stream when it loses its leader.
/// This is `WithRequireLeader` in etcd's client.
fn require_leader<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

fn kv_client(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

fn lease_client(channel: Channel) -> LeaseClient<Channel> {
    LeaseClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl Kv for Remote {
    fn backend(&self) -> Option<Backend<'_>> {
        Some(Backend::Remote(self))
    }

    async fn range(&self, request: RangeRequest, consistency: Consistency) -> Answer<RangeResult> {
        let message = wire::range_request(request, consistency == Consistency::Serializable);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).range(message).await }
        };
        let response = self.send(RetryPolicy::Idempotent, call).await?.into_inner();
        Ok((wire::header(response.header), wire::range_result(response)))
    }

    async fn put(&self, request: PutRequest) -> Answer<Option<KeyValue>> {
        let message = wire::put_request(request);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).put(message).await }
        };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(response.header), response.prev_kv.map(wire::key_value)))
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Answer<Deleted> {
        let message = wire::delete_request(request);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).delete_range(message).await }
        };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        let prev_kvs = response.prev_kvs.into_iter().map(wire::key_value).collect();
        Ok((wire::header(response.header), Deleted { deleted: response.deleted, prev_kvs }))
    }

    async fn txn(&self, request: TxnRequest) -> Answer<TxnResult> {
        let policy = if request.is_read_only() {
            RetryPolicy::Idempotent
        } else {
            RetryPolicy::OnlyIfNotApplied
        };
        let message = wire::txn_request(request);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).txn(message).await }
        };
        let response = self.send(policy, call).await?.into_inner();
        let header = wire::header(response.header);
        Ok((header, wire::txn_result(response)?))
    }

    async fn lease_grant(&self, id: LeaseId, ttl_seconds: i64) -> Answer<LeaseGranted> {
        let message = LeaseGrantRequest { id: id.0, ttl: ttl_seconds };
        let call = |channel| async move { lease_client(channel).lease_grant(message).await };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        let granted = LeaseGranted { id: LeaseId(response.id), ttl_seconds: response.ttl };
        Ok((wire::header(response.header), granted))
    }

    async fn lease_revoke(&self, id: LeaseId) -> Answer<()> {
        let message = LeaseRevokeRequest { id: id.0 };
        let call = |channel| async move { lease_client(channel).lease_revoke(message).await };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(response.header), ()))
    }

    async fn lease_keep_alive(&self, id: LeaseId) -> Answer<i64> {
        let call = |channel| async move {
            let one = require_leader(tokio_stream::once(LeaseKeepAliveRequest { id: id.0 }));
            let mut responses = lease_client(channel).lease_keep_alive(one).await?.into_inner();
            responses.message().await
        };
        let response = self.send(RetryPolicy::Idempotent, call).await?;
        let response =
            response.ok_or(ClientError::UnexpectedAnswer { request: "lease keep-alive" })?;
        Ok((wire::header(response.header), response.ttl))
    }

    async fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> Answer<LeaseTimeToLive> {
        let message = LeaseTimeToLiveRequest { id: id.0, keys };
        let call = |channel| async move { lease_client(channel).lease_time_to_live(message).await };
        let response = self.send(RetryPolicy::Idempotent, call).await?.into_inner();
        let left = LeaseTimeToLive {
            remaining_seconds: response.ttl,
            granted_seconds: response.granted_ttl,
            keys: response.keys,
        };
        Ok((wire::header(response.header), left))
    }

    async fn watch(&self, spec: WatchSpec) -> Result<Watcher, ClientError> {
        RemoteWatch::open(self.clone(), spec).await.map(Watcher::remote)
    }
}

//! `Kv` served over gRPC by a remote Synod or by an etcd cluster, through one or many endpoints.
//!
//! Which call may be sent twice is said here ([`Repeat`]) and decided in `round.rs`, once: a read (and a
//! keep-alive, which is as harmless) goes to the next endpoint after any failure of an endpoint; a write only
//! after an error that rules out that it happened. What the wire looks like is in `wire.rs` (one level up)
//! and `status.rs`, connections are in `endpoint.rs`, the resuming of watches is in `watch.rs`, what is not
//! part of `Kv` in `admin.rs`.

mod access;
mod admin;
mod endpoint;
mod login;
mod round;
mod secured;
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
use crate::kv::{Answer, Consistency, Deleted, Kv, LeaseGranted};
use crate::watcher::Watcher;
use crate::wire;

use endpoint::{Endpoint, PINGS, Pings};
use login::{Channel, Login, Token};
use round::Round;

pub use access::{Access, Credentials};
pub use admin::EndpointStatus;
pub use secured::{Connection, connect, connect_for_http2};
pub(crate) use watch::RemoteWatch;

/// Largest answer this client takes, in bytes; a range has no other bound on the wire.
const MAX_ANSWER_BYTES: usize = 256 * 1024 * 1024;

/// Whoever gives up waiting for an endpoint after this long has the next request go elsewhere.
const SILENCE: Duration = Duration::from_millis(500);

/// How long things may take.
#[derive(Clone, Debug)]
pub struct RemoteOptions {
    /// To open a connection.
    pub connect_timeout: Duration,
    /// From sending a request to one endpoint until its answer. A server gives up on its own before.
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
    /// The one that answered last.
    preferred: AtomicUsize,
    options: RemoteOptions,
    /// If it is a user with a password.
    login: Option<Login>,
}

/// Whether a request may be sent again when nobody knows whether it happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Repeat {
    Harmless,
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

    /// The same with certificates, or as a user with a password.
    pub fn with_access<S: AsRef<str>>(
        endpoints: &[S],
        options: RemoteOptions,
        access: &Access,
    ) -> Result<Self, ClientError> {
        Remote::with_pings(endpoints, options, access, PINGS)
    }

    fn with_pings<S: AsRef<str>>(
        endpoints: &[S],
        options: RemoteOptions,
        access: &Access,
        pings: Pings,
    ) -> Result<Self, ClientError> {
        let endpoints = address::endpoints(endpoints);
        let open = |endpoint: &String| Endpoint::open(endpoint, access, &options, pings);
        let endpoints: Result<Vec<Endpoint>, ClientError> = endpoints.iter().map(open).collect();
        let endpoints = endpoints?;
        if endpoints.is_empty() {
            return Err(ClientError::BadEndpoint { endpoint: String::new() });
        }
        let preferred = AtomicUsize::new(0);
        let login = access.credentials.clone().map(Login::new);
        Ok(Remote { shared: Arc::new(Shared { endpoints, preferred, options, login }) })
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

    /// This endpoint has failed: what comes next is asked elsewhere first, also if what failed is not sent
    /// again.
    fn avoid(&self, index: usize) {
        let next = (index + 1) % self.endpoint_count();
        let preferred = &self.shared.preferred;
        // If it is not the preferred one any more, somebody else knows better.
        preferred.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    /// Sends a request to the preferred endpoint and, as far as `repeat` allows, to the others.
    async fn send<T, F>(
        &self,
        repeat: Repeat,
        call: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, tonic::Status>> + Send,
    {
        self.send_and_read(repeat, call, Ok).await
    }

    /// The same where an answer itself may tell of a failure.
    async fn send_and_read<A, T, F>(
        &self,
        repeat: Repeat,
        call: impl Fn(Channel) -> F + Send + Sync,
        read: impl Fn(A) -> Result<T, ClientError> + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<A, tonic::Status>> + Send,
    {
        let first = self.preferred();
        let mut round = Round::of_request(self.endpoint_count(), first, repeat, Instant::now());
        loop {
            let index = round.endpoint();
            let error = match self.send_once(index, repeat, &call).await.map(&read) {
                Ok(Ok(answer)) => {
                    self.prefer(index);
                    return Ok(answer);
                }
                Ok(Err(error)) => {
                    self.avoid(index);
                    error
                }
                Err(error) => error,
            };
            tokio::time::sleep(round.after(error, Instant::now())?).await;
        }
    }

    async fn send_once<T, F>(
        &self,
        index: usize,
        repeat: Repeat,
        call: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, tonic::Status>> + Send,
    {
        let endpoint = self.endpoint(index);
        let is_read = repeat == Repeat::Harmless;
        let answer = self.ask(endpoint, &call);
        let mut asked = Asked { remote: self, index, since: Instant::now(), has_ended: false };
        let ended = tokio::time::timeout(self.shared.options.request_timeout, answer).await;
        asked.has_ended = true;
        let error = match ended {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(status)) => endpoint.to_error(&status, is_read),
            Err(_) if is_read => RequestError::ReadTimedOut.into(),
            Err(_) => RequestError::TimedOut.into(),
        };
        if error.is_of_endpoint() {
            self.avoid(index);
        }
        Err(error)
    }
}

impl Remote {
    /// What an endpoint answers; asked again if it wants a new token.
    async fn ask<T, F>(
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
        let token = login.token(server).await?;
        match call(Channel::new(server.clone(), token.clone())).await {
            Err(status) if login::is_of_token(status.message()) => {
                login.forget(&token).await;
                call(Channel::new(server.clone(), login.token(server).await?)).await
            }
            ended => ended,
        }
    }

    /// Whether a watch that was refused for this reason may be taken with the next token.
    async fn may_do_with_new_token(&self, reason: &str) -> bool {
        match &self.shared.login {
            Some(login) if login::may_be_of_token(reason) => {
                login.forget_any().await;
                true
            }
            _ => false,
        }
    }
}

/// An endpoint from which an answer is awaited.
struct Asked<'a> {
    remote: &'a Remote,
    index: usize,
    since: Instant,
    has_ended: bool,
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        // Its caller had less patience than this client; the next request shall not meet the same silence.
        if !self.has_ended && self.since.elapsed() >= SILENCE {
            self.remote.avoid(self.index);
        }
    }
}

/// A request that a member without a leader refuses at once, instead of keeping it until there is one; a
/// stream that it ends when it loses its leader. etcd's client calls it `WithRequireLeader`.
fn needing_leader<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

fn kv_client(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
}

fn lease_client(channel: Channel) -> LeaseClient<Channel> {
    LeaseClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
}

impl Kv for Remote {
    async fn range(&self, request: RangeRequest, consistency: Consistency) -> Answer<RangeResult> {
        let message = wire::range_request(request, consistency == Consistency::Serializable);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).range(message).await }
        };
        let answer = self.send(Repeat::Harmless, call).await?.into_inner();
        Ok((wire::header(answer.header), wire::range_result(answer)))
    }

    async fn put(&self, request: PutRequest) -> Answer<Option<KeyValue>> {
        let message = wire::put_request(request);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).put(message).await }
        };
        let answer = self.send(Repeat::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(answer.header), answer.prev_kv.map(wire::key_value)))
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Answer<Deleted> {
        let message = wire::delete_request(request);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).delete_range(message).await }
        };
        let answer = self.send(Repeat::OnlyIfNotApplied, call).await?.into_inner();
        let prev_kvs = answer.prev_kvs.into_iter().map(wire::key_value).collect();
        Ok((wire::header(answer.header), Deleted { deleted: answer.deleted, prev_kvs }))
    }

    async fn txn(&self, request: TxnRequest) -> Answer<TxnResult> {
        let repeat =
            if request.is_read_only() { Repeat::Harmless } else { Repeat::OnlyIfNotApplied };
        let message = wire::txn_request(request);
        let call = |channel| {
            let message = message.clone();
            async move { kv_client(channel).txn(message).await }
        };
        let answer = self.send(repeat, call).await?.into_inner();
        let header = wire::header(answer.header);
        Ok((header, wire::txn_result(answer)?))
    }

    async fn lease_grant(&self, id: LeaseId, ttl_seconds: i64) -> Answer<LeaseGranted> {
        let message = LeaseGrantRequest { id: id.0, ttl: ttl_seconds };
        let call = |channel| async move { lease_client(channel).lease_grant(message).await };
        let answer = self.send(Repeat::OnlyIfNotApplied, call).await?.into_inner();
        let granted = LeaseGranted { id: LeaseId(answer.id), ttl_seconds: answer.ttl };
        Ok((wire::header(answer.header), granted))
    }

    async fn lease_revoke(&self, id: LeaseId) -> Answer<()> {
        let message = LeaseRevokeRequest { id: id.0 };
        let call = |channel| async move { lease_client(channel).lease_revoke(message).await };
        let answer = self.send(Repeat::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(answer.header), ()))
    }

    async fn lease_keep_alive(&self, id: LeaseId) -> Answer<i64> {
        let call = |channel| async move {
            let one = needing_leader(tokio_stream::once(LeaseKeepAliveRequest { id: id.0 }));
            let mut answers = lease_client(channel).lease_keep_alive(one).await?.into_inner();
            answers.message().await
        };
        let answer = self.send(Repeat::Harmless, call).await?;
        let answer = answer.ok_or(ClientError::UnexpectedAnswer { request: "lease keep-alive" })?;
        Ok((wire::header(answer.header), answer.ttl))
    }

    async fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> Answer<LeaseTimeToLive> {
        let message = LeaseTimeToLiveRequest { id: id.0, keys };
        let call = |channel| async move { lease_client(channel).lease_time_to_live(message).await };
        let answer = self.send(Repeat::Harmless, call).await?.into_inner();
        let left = LeaseTimeToLive {
            remaining_seconds: answer.ttl,
            granted_seconds: answer.granted_ttl,
            keys: answer.keys,
        };
        Ok((wire::header(answer.header), left))
    }

    async fn watch(&self, spec: WatchSpec) -> Result<Watcher, ClientError> {
        RemoteWatch::open(self.clone(), spec).await.map(Watcher::remote)
    }
}

//! The interface to a node in this process: a bounded inbox for the node's loop, a reply channel per
//! request, and a channel per watch stream.
//!
//! The loop that owns the `Node` (in `synod-server`) takes [`Inbound`] from the receiver that
//! [`NodeHandle::new`] returns. A full inbox rejects requests instead of growing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use synod_base::{LeaseId, MemoryBudget};
use synod_request::auth::{Access, AuthQuestion, AuthRefusal, Permission};
use synod_request::groups::NodeSummary;
use synod_request::kv::{
    Command, CommandResult, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RangeResult,
    TxnRequest, TxnResult,
};
use synod_request::{
    Identity, LeaseTimeToLive, Reply, Request, RequestError, Response, StreamId, WatchDelivery,
    WatchKind, WatchRequest, WatchSpec,
};
use tokio::sync::{mpsc, oneshot, watch};

use crate::audit::{self, requests::Pending};
use crate::cluster_clock::ClusterClock;
use crate::error::ClientError;
use crate::kv::{Answer, Backend, Consistency, Deleted, Kv, LeaseGranted};
use crate::snapshot::{SnapshotChunks, SnapshotSource};
use crate::watcher::Watcher;

/// Deliveries that may wait in one stream's channel. The node counts at least
/// `WATCH_DELIVERY_MIN_BYTES` per delivery against the stream's window, so events never fill it; a
/// client that asks without ever reading does, and loses its stream.
const WATCH_CHANNEL_DELIVERIES: usize = 16 * 1024;

/// What reaches the node's loop.
#[derive(Debug)]
pub enum Inbound {
    /// A request of this program and where its reply goes.
    Request(Request, oneshot::Sender<Reply>),
    /// The same on behalf of somebody else.
    RequestBy(Identity, Request, oneshot::Sender<Reply>),
    /// A new watch stream and where its deliveries go. If the channel is full or closed, the loop
    /// drops it and tells the node `WatchRequest::Close`.
    OpenStream(StreamId, mpsc::Sender<WatchDelivery>),
    /// To the node as it is.
    Watch(WatchRequest),
}

/// Checks permissions without a request to the node.
#[doc(hidden)]
pub trait Authorizer: std::fmt::Debug + Send + Sync {
    /// `None` if the node has to decide.
    fn check(&self, who: &Identity, needs: &AuthQuestion) -> Option<Result<(), AuthRefusal>>;
}

/// A cheap handle on a node in this process. Who has it may do everything, unless it is on somebody's behalf.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    inbox: mpsc::Sender<Inbound>,
    next_stream: Arc<AtomicU64>,
    who: Identity,
    snapshots: Option<Arc<dyn SnapshotSource>>,
    authorizer: Option<Arc<dyn Authorizer>>,
    clock: ClusterClock,
    memory: MemoryBudget,
    pub(crate) summary: Option<watch::Receiver<NodeSummary>>,
}

#[doc(hidden)]
impl NodeHandle {
    /// A handle, and the receiver for the loop that drives the node. `inbox_size` is in messages.
    #[must_use]
    pub fn new(inbox_size: usize) -> (Self, mpsc::Receiver<Inbound>) {
        let (inbox, receiver) = mpsc::channel(inbox_size);
        let next_stream = Arc::new(AtomicU64::new(1));
        let who = Identity::Node;
        (
            NodeHandle {
                inbox,
                next_stream,
                who,
                snapshots: None,
                authorizer: None,
                clock: ClusterClock::default(),
                memory: MemoryBudget::default(),
                summary: None,
            },
            receiver,
        )
    }

    /// A handle for what this one may do.
    #[must_use]
    pub fn on_behalf_of(&self, who: Identity) -> Self {
        NodeHandle { who, ..self.clone() }
    }

    /// The same handle, that also gives snapshots.
    #[must_use]
    pub fn with_snapshots(self, snapshots: Arc<dyn SnapshotSource>) -> Self {
        NodeHandle { snapshots: Some(snapshots), ..self }
    }

    /// The same handle, with an authorizer for [`authorize`](Self::authorize).
    #[doc(hidden)]
    #[must_use]
    pub fn with_authorizer(self, authorizer: Arc<dyn Authorizer>) -> Self {
        NodeHandle { authorizer: Some(authorizer), ..self }
    }

    /// Fails unless this handle's user passes `IsRoot` or `IsPermitted`. This needs no leader.
    pub async fn authorize(&self, needs: AuthQuestion) -> Result<(), RequestError> {
        let decision = match self.authorizer.as_ref().and_then(|own| own.check(&self.who, &needs)) {
            Some(decision) => decision.map_err(RequestError::from),
            None => self.begin(Request::AskAuth(needs.clone())).await.map(drop),
        };
        if let (Err(_), AuthQuestion::IsPermitted(missing)) = (&decision, &needs) {
            audit::note_object(&missing.range.key);
        }
        decision
    }

    /// The same handle, for a node with this budget.
    #[must_use]
    pub fn with_memory(self, memory: MemoryBudget) -> Self {
        NodeHandle { memory, ..self }
    }

    /// The node's memory budget, in which protocols reserve their connections' buffers.
    #[must_use]
    pub fn memory(&self) -> &MemoryBudget {
        &self.memory
    }

    /// The same handle, with the clock that the node's loop sets.
    #[must_use]
    pub fn with_clock(self, clock: ClusterClock) -> Self {
        NodeHandle { clock, ..self }
    }

    /// The same handle, with the summary that the node's loop keeps current.
    #[must_use]
    pub fn with_summary(self, summary: watch::Receiver<NodeSummary>) -> Self {
        NodeHandle { summary: Some(summary), ..self }
    }

    /// As of the node's last turn. Reading it does not wake the node. `None` if its executor publishes none.
    #[must_use]
    pub fn summary(&self) -> Option<NodeSummary> {
        self.summary.as_ref().map(|summary| *summary.borrow())
    }

    /// The cluster time.
    #[must_use]
    pub fn clock(&self) -> &ClusterClock {
        &self.clock
    }

    /// Begins a snapshot of the node's present state; `None` if nothing here makes any.
    #[must_use]
    pub fn snapshot(&self) -> Option<Result<SnapshotChunks, RequestError>> {
        audit::mark_change("");
        self.snapshots.as_ref().map(|snapshots| snapshots.snapshot())
    }

    /// Asks the node; the reply is as the node gave it. A full inbox is `Overloaded` (not applied); a
    /// node that stopped before it answered is `Stopped` (unknown).
    pub async fn request(&self, request: Request) -> Reply {
        self.begin(request).await
    }

    /// The same, but handed in before it is awaited, so the future is small.
    pub fn begin(&self, request: Request) -> impl Future<Output = Reply> + use<> {
        self.begin_by(self.who.clone(), request)
    }

    /// The same on behalf of somebody else.
    pub async fn request_by(&self, who: Identity, request: Request) -> Reply {
        self.begin_by(who, request).await
    }

    /// [`begin`](Self::begin) on behalf of somebody else.
    pub fn begin_by(&self, who: Identity, request: Request) -> impl Future<Output = Reply> + use<> {
        let (reply, answer) = oneshot::channel();
        let audited = if who == Identity::Node { None } else { Pending::of(&request) };
        let inbound = match who {
            Identity::Node => Inbound::Request(request, reply),
            who => Inbound::RequestBy(who, request, reply),
        };
        let is_full =
            matches!(self.inbox.try_send(inbound), Err(mpsc::error::TrySendError::Full(_)));
        // A request that was not taken has been dropped, and with it who would answer.
        async move {
            let reply = answer.await.unwrap_or(Err(if is_full {
                RequestError::Overloaded
            } else {
                RequestError::Stopped
            }));
            if let Some(audited) = audited {
                audited.finish(&reply);
            }
            reply
        }
    }

    /// Opens a watch stream; `None` when the node has stopped.
    pub async fn open_watch_stream(&self) -> Option<WatchStream> {
        let stream = StreamId(self.next_stream.fetch_add(1, Ordering::Relaxed));
        let (sender, deliveries) = mpsc::channel(WATCH_CHANNEL_DELIVERIES);
        self.inbox.send(Inbound::OpenStream(stream, sender)).await.ok()?;
        if self.who != Identity::Nobody {
            let identify = WatchRequest::Identify { stream, who: self.who.clone() };
            self.inbox.send(Inbound::Watch(identify)).await.ok()?;
        }
        Some(WatchStream {
            stream,
            inbox: self.inbox.clone(),
            deliveries,
            undrained_bytes: 0,
            who: self.who.clone(),
            authorizer: self.authorizer.clone(),
        })
    }
}

/// One watch stream; dropping it closes all its watches.
#[derive(Debug)]
pub struct WatchStream {
    stream: StreamId,
    inbox: mpsc::Sender<Inbound>,
    deliveries: mpsc::Receiver<WatchDelivery>,
    /// Bytes consumed but not yet reported to the node's flow control.
    undrained_bytes: usize,
    who: Identity,
    authorizer: Option<Arc<dyn Authorizer>>,
}

impl WatchStream {
    /// This stream's number, for building requests.
    #[must_use]
    pub fn id(&self) -> StreamId {
        self.stream
    }

    /// Sends a request of this stream; false when the node has stopped.
    pub async fn send(&self, request: WatchRequest) -> bool {
        // The node decides, but its refusal does not name the key.
        if let (WatchRequest::Create { spec, .. }, Some(authorizer)) = (&request, &self.authorizer)
        {
            let needs = Permission { access: Access::Read, range: spec.range.clone() };
            if let Some(Err(why)) = authorizer.check(&self.who, &AuthQuestion::IsPermitted(needs)) {
                audit::denied("watch", &spec.range.key, &why.to_string());
            }
        }
        self.inbox.send(Inbound::Watch(request)).await.is_ok()
    }

    /// The next delivery; `None` if the node has stopped or has closed the stream for not reading. Frees
    /// its share of the flow control window. Cancel-safe.
    pub async fn next(&mut self) -> Option<WatchDelivery> {
        if self.undrained_bytes > 0 {
            let place = self.inbox.reserve().await.ok()?;
            place.send(Inbound::Watch(drained(self.stream, &mut self.undrained_bytes)));
        }
        let delivery = self.deliveries.recv().await?;
        self.undrained_bytes += delivery.bytes;
        // Cancel safety forbids an await here. If the inbox is full, the next call reports the bytes.
        if let Ok(place) = self.inbox.try_reserve() {
            place.send(Inbound::Watch(drained(self.stream, &mut self.undrained_bytes)));
        }
        Some(delivery)
    }
}

fn drained(stream: StreamId, undrained_bytes: &mut usize) -> WatchRequest {
    WatchRequest::Drained { stream, bytes: std::mem::take(undrained_bytes) }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let close = Inbound::Watch(WatchRequest::Close { stream: self.stream });
        // A full inbox loses this; the loop then finds the channel closed at the next delivery.
        drop(self.inbox.try_send(close));
    }
}

/// `Kv` served by the node in this process.
#[derive(Clone, Debug)]
pub struct Embedded {
    node: NodeHandle,
}

impl Embedded {
    /// Creates a client of `node`.
    #[must_use]
    pub fn new(node: NodeHandle) -> Self {
        Embedded { node }
    }

    /// The node's handle, for requests outside `Kv` (status, members, hashes).
    #[must_use]
    pub fn node(&self) -> &NodeHandle {
        &self.node
    }

    async fn write(&self, command: Command) -> Answer<CommandResult> {
        match self.node.request(Request::Write(command)).await? {
            (header, Response::Write(result)) => Ok((header, result)),
            _ => Err(ClientError::UnexpectedAnswer { request: "write" }),
        }
    }
}

impl Kv for Embedded {
    fn backend(&self) -> Option<Backend<'_>> {
        Some(Backend::Node(&self.node))
    }

    fn cluster_clock(&self) -> ClusterClock {
        self.node.clock.clone()
    }

    async fn range(&self, request: RangeRequest, consistency: Consistency) -> Answer<RangeResult> {
        let linearizable = consistency == Consistency::Linearizable;
        match self.node.request(Request::Range { request, linearizable }).await? {
            (header, Response::Range(result)) => Ok((header, result)),
            _ => Err(ClientError::UnexpectedAnswer { request: "range" }),
        }
    }

    async fn put(&self, request: PutRequest) -> Answer<Option<KeyValue>> {
        match self.write(Command::Put(request)).await? {
            (header, CommandResult::Put { prev_kv }) => Ok((header, prev_kv)),
            _ => Err(ClientError::UnexpectedAnswer { request: "put" }),
        }
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Answer<Deleted> {
        match self.write(Command::DeleteRange(request)).await? {
            (header, CommandResult::DeleteRange { deleted, prev_kvs }) => {
                Ok((header, Deleted { deleted, prev_kvs }))
            }
            _ => Err(ClientError::UnexpectedAnswer { request: "delete" }),
        }
    }

    async fn txn(&self, request: TxnRequest) -> Answer<TxnResult> {
        if request.is_read_only() {
            let read = Request::ReadTxn { request, linearizable: true };
            return match self.node.request(read).await? {
                (header, Response::Txn(result)) => Ok((header, result)),
                _ => Err(ClientError::UnexpectedAnswer { request: "txn" }),
            };
        }
        match self.write(Command::Txn(request)).await? {
            (header, CommandResult::Txn(result)) => Ok((header, result)),
            _ => Err(ClientError::UnexpectedAnswer { request: "txn" }),
        }
    }

    async fn lease_grant(&self, id: LeaseId, ttl_seconds: i64) -> Answer<LeaseGranted> {
        match self.write(Command::LeaseGrant { id, ttl_seconds }).await? {
            (header, CommandResult::LeaseGrant { id, ttl_seconds }) => {
                Ok((header, LeaseGranted { id, ttl_seconds }))
            }
            _ => Err(ClientError::UnexpectedAnswer { request: "lease grant" }),
        }
    }

    async fn lease_revoke(&self, id: LeaseId) -> Answer<()> {
        match self.write(Command::LeaseRevoke { id }).await? {
            (header, CommandResult::LeaseRevoke) => Ok((header, ())),
            _ => Err(ClientError::UnexpectedAnswer { request: "lease revoke" }),
        }
    }

    async fn lease_keep_alive(&self, id: LeaseId) -> Answer<i64> {
        match self.node.request(Request::LeaseKeepAlive { id }).await? {
            (header, Response::LeaseKeepAlive { ttl_seconds }) => Ok((header, ttl_seconds)),
            _ => Err(ClientError::UnexpectedAnswer { request: "lease keep-alive" }),
        }
    }

    async fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> Answer<LeaseTimeToLive> {
        match self.node.request(Request::LeaseTimeToLive { id, keys }).await? {
            (header, Response::LeaseTimeToLive(left)) => Ok((header, left)),
            _ => Err(ClientError::UnexpectedAnswer { request: "lease time-to-live" }),
        }
    }

    async fn watch(&self, spec: WatchSpec) -> Result<Watcher, ClientError> {
        let mut stream = self.node.open_watch_stream().await.ok_or(RequestError::Stopped)?;
        let spec = WatchSpec { watch_id: 0, fragment: false, ..spec };
        let create = WatchRequest::Create { stream: stream.id(), spec };
        if !stream.send(create).await {
            return Err(RequestError::Stopped.into());
        }
        match stream.next().await.ok_or(RequestError::Stopped)?.kind {
            WatchKind::Created => Ok(Watcher::embedded(stream)),
            WatchKind::Forbidden(refusal) => Err(RequestError::from(refusal).into()),
            WatchKind::Canceled { compact_revision, reason } => {
                Err(ClientError::WatchCanceled { compact_revision, reason })
            }
            _ => Err(ClientError::UnexpectedAnswer { request: "watch" }),
        }
    }
}

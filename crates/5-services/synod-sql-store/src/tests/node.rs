//! The real key-value state machine without replication. Its leases never expire.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use synod_base::limits::{MAX_REQUEST_BYTES, MAX_TXN_OPS};
use synod_base::{Encoder, LeaseId};
use synod_client::{Embedded, Inbound, NodeHandle};
use synod_request::kv::{
    Change, Command, CommandResult, KeyRange, KeyValue, RangeRequest, validate_ops_of,
};
use synod_request::{
    Header, Request, RequestError, Response, StreamId, WatchDelivery, WatchEvent, WatchKind,
    WatchRequest, WatchSpec,
};
use synod_state::kv::Kv;
use synod_storage::engine::{MemoryEngine, WriteBatch};
use tokio::sync::mpsc::Sender;

pub struct Node {
    handle: NodeHandle,
    state: Arc<Mutex<State>>,
}

/// What happens to a write. Its sender sees a timeout either way.
#[derive(Clone, Copy)]
pub enum Fault {
    LoseResponse,
    /// Until [`Node::apply_delayed`].
    Delay,
}

struct State {
    kv: Kv,
    streams: BTreeMap<StreamId, Sender<WatchDelivery>>,
    watches: BTreeMap<StreamId, WatchSpec>,
    faults: VecDeque<Fault>,
    delayed: Vec<Command>,
    requests: i64,
    has_leader: bool,
}

impl Node {
    pub fn start() -> Node {
        let (handle, mut inbox) = NodeHandle::new(10_000);
        let state = Arc::new(Mutex::new(State {
            kv: Kv::open(Arc::new(MemoryEngine::new())).unwrap(),
            streams: BTreeMap::new(),
            watches: BTreeMap::new(),
            faults: VecDeque::new(),
            delayed: Vec::new(),
            requests: 0,
            has_leader: true,
        }));
        let serving = state.clone();
        tokio::spawn(async move {
            while let Some(inbound) = inbox.recv().await {
                serving.lock().unwrap().handle(inbound);
            }
        });
        Node { handle, state }
    }

    pub fn kv(&self) -> Embedded {
        Embedded::new(self.handle.clone())
    }

    /// Sets the faults of the next writes.
    pub fn inject(&self, faults: &[Fault]) {
        self.state.lock().unwrap().faults = faults.iter().copied().collect();
    }

    /// Transactions that only read fail from now on.
    pub fn lose_leader(&self) {
        self.state.lock().unwrap().has_leader = false;
    }

    pub fn apply_delayed(&self) {
        let mut state = self.state.lock().unwrap();
        for command in std::mem::take(&mut state.delayed) {
            state.apply(&command).unwrap();
        }
    }

    pub fn write(&self, change: Change) {
        self.state.lock().unwrap().apply(&Command::Txn(change.into_txn())).unwrap();
    }

    pub fn list(&self, prefix: &'static str) -> Vec<KeyValue> {
        let request = RangeRequest { range: KeyRange::prefix(prefix), ..RangeRequest::default() };
        self.state.lock().unwrap().kv.range(&request).unwrap().unwrap().kvs
    }

    pub fn requests(&self) -> i64 {
        self.state.lock().unwrap().requests
    }

    pub fn revision(&self) -> i64 {
        self.state.lock().unwrap().kv.revision().0
    }
}

impl State {
    fn handle(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Request(request, reply) => {
                drop(reply.send(self.respond(request).map(|response| (self.header(), response))));
            }
            Inbound::OpenStream(stream, sender) => drop(self.streams.insert(stream, sender)),
            Inbound::Watch(WatchRequest::Create { stream, spec }) => {
                self.deliver(stream, WatchKind::Created);
                self.watches.insert(stream, spec);
                self.deliver_events();
            }
            Inbound::Watch(WatchRequest::Progress { stream }) => {
                self.deliver(stream, WatchKind::Progress);
            }
            _ => {}
        }
    }

    fn respond(&mut self, request: Request) -> Result<Response, RequestError> {
        self.requests += 1;
        Ok(match request {
            Request::Range { request, .. } => Response::Range(self.kv.range(&request).unwrap()?),
            Request::ReadTxn { .. } if !self.has_leader => return Err(RequestError::ReadTimedOut),
            Request::ReadTxn { request, .. } => match self.apply(&Command::Txn(request))? {
                CommandResult::Txn(result) => Response::Txn(result),
                other => panic!("{other:?}"),
            },
            Request::LeaseKeepAlive { .. } => Response::LeaseKeepAlive { ttl_seconds: 5 },
            Request::Write(Command::LeaseGrant { ttl_seconds, .. }) => {
                let id = LeaseId(self.requests);
                Response::Write(self.apply(&Command::LeaseGrant { id, ttl_seconds })?)
            }
            Request::Write(command) => {
                match self.faults.pop_front() {
                    None => return self.apply(&command).map(Response::Write),
                    Some(Fault::LoseResponse) => drop(self.apply(&command)),
                    Some(Fault::Delay) => self.delayed.push(command),
                }
                return Err(RequestError::TimedOut);
            }
            other => panic!("{other:?}"),
        })
    }

    fn apply(&mut self, command: &Command) -> Result<CommandResult, RequestError> {
        let mut encoded = Encoder::new();
        command.encode(&mut encoded);
        assert!(encoded.len() <= MAX_REQUEST_BYTES);
        validate_ops_of(command, MAX_TXN_OPS)?;
        // Uncommitted changes stay readable in memory, so the engine needs no write.
        let result = self.kv.apply(command, &mut WriteBatch::default()).unwrap()?;
        self.deliver_events();
        Ok(result)
    }

    fn deliver_events(&mut self) {
        for (stream, spec) in &self.watches {
            let events = self.kv.recent_from(spec.start_revision).unwrap();
            let events = events.filter(|event| spec.range.contains(&event.kv.key)).cloned();
            let events = Vec::from_iter(events.map(|event| WatchEvent { event, prev_kv: None }));
            if !events.is_empty() {
                self.deliver(*stream, WatchKind::Events { events, more: false });
            }
        }
        self.watches.values_mut().for_each(|spec| spec.start_revision = self.kv.revision().next());
    }

    fn deliver(&self, stream: StreamId, kind: WatchKind) {
        let delivery = WatchDelivery { stream, watch_id: 0, header: self.header(), kind, bytes: 0 };
        drop(self.streams[&stream].try_send(delivery));
    }

    fn header(&self) -> Header {
        Header { revision: self.kv.revision(), ..Header::default() }
    }
}

//! A minimal executor for the tests: a real single node on the real clock, with storage in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_base::disk::VirtualDisk;
use synod_base::{ClusterId, Instant, NodeId};
use synod_client::Inbound;
use synod_node::{
    Effects, Identity, LogRetention, Member, Node, NodeConfig, PieceSize, Reply, Request,
    RequestToken, Rules, Start, StreamId, Timing, WatchDelivery, WatchRequest, boot,
};
use synod_storage::engine::{Engine, MemoryEngine};
use synod_storage::wal::WalLimits;
use tokio::sync::{mpsc, oneshot, watch};

/// Serves `inbox` until `stop` changes.
pub async fn run(mut inbox: mpsc::Receiver<Inbound>, mut stop: watch::Receiver<bool>) {
    let mut executor = Executor::new();
    loop {
        executor.turn_until_idle();
        let deadline = executor.started + (executor.node.next_deadline() - Instant::ZERO);
        tokio::select! {
            _ = stop.changed() => return,
            Some(inbound) = inbox.recv() => executor.on_inbound(inbound),
            () = tokio::time::sleep_until(deadline.into()) => {}
        }
    }
}

struct Executor {
    node: Node,
    started: std::time::Instant,
    next_token: u64,
    replies: BTreeMap<RequestToken, oneshot::Sender<Reply>>,
    streams: BTreeMap<StreamId, mpsc::Sender<WatchDelivery>>,
}

impl Executor {
    fn new() -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let member = Member { id: NodeId(1), name: "store".into(), ..Member::default() };
        let config = NodeConfig {
            node: NodeId(1),
            cluster: ClusterId(1),
            name: "store".into(),
            client_urls: Vec::new(),
            seed: 1,
            min_start_number: 0,
            timing: Timing::default(),
            rules: Rules::default(),
            log_retention: LogRetention::default(),
            wal_limits: WalLimits::default(),
            piece: PieceSize::default(),
        };
        let disk = Arc::new(VirtualDisk::new(1));
        let start = Start::Bootstrap(
            vec![member],
            synod_base::ConsensusProtocol::Raft,
            synod_base::FormatVersion::CURRENT,
        );
        // The node never restarts, so its log is not written.
        let (node, _wal) = boot(disk, engine, config, start, Instant::ZERO).unwrap();
        let started = std::time::Instant::now();
        Executor {
            node,
            started,
            next_token: 0,
            replies: BTreeMap::new(),
            streams: BTreeMap::new(),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO + self.started.elapsed()
    }

    fn on_inbound(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Request(request, reply) => self.on_request(Identity::Node, request, reply),
            Inbound::RequestBy(who, request, reply) => self.on_request(who, request, reply),
            Inbound::OpenStream(stream, sender) => drop(self.streams.insert(stream, sender)),
            Inbound::Watch(request) => self.on_watch(request),
        }
    }

    fn on_request(&mut self, who: Identity, request: Request, reply: oneshot::Sender<Reply>) {
        let token = RequestToken(self.next_token);
        self.next_token += 1;
        self.replies.insert(token, reply);
        self.node.on_request_by(self.now(), who, token, request);
    }

    fn on_watch(&mut self, request: WatchRequest) {
        if let WatchRequest::Close { stream } = &request {
            self.streams.remove(stream);
        }
        self.node.on_watch(self.now(), request);
    }

    fn turn_until_idle(&mut self) {
        loop {
            let mut effects = Effects::default();
            self.node.on_wall_clock(std::time::UNIX_EPOCH.elapsed().unwrap());
            self.node.turn(self.now(), &mut effects);
            if effects.is_empty() {
                return;
            }
            assert!(effects.stopped.is_none(), "{:?}", effects.stopped);
            for batch in effects.log {
                self.node.on_log_durable(batch.number);
            }
            let reads =
                effects.deferred_reads.into_iter().map(|read| (read.token, read.read().unwrap()));
            for (token, reply) in effects.replies.into_iter().chain(reads) {
                drop(self.replies.remove(&token).unwrap().send(reply));
            }
            for delivery in effects.watch {
                let stream = delivery.stream;
                if self.streams.get(&stream).is_some_and(|open| open.try_send(delivery).is_err()) {
                    self.on_watch(WatchRequest::Close { stream });
                }
            }
            if let Some(ticket) = effects.persist_engine {
                self.node.on_engine_persisted(ticket);
            }
        }
    }
}

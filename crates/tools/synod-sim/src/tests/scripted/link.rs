//! [`Link`]: the connection between a node and its services, on which a script holds requests.
//!
//! Its watches deliver no events. The reconciler has its own connection, which a script does not affect.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::{GroupId, NodeId, lock};
use synod_client::{Inbound, NodeHandle};
use synod_groups::Readers;
use synod_kafka::{Broker, BrokerOptions};
use synod_node::{Header, Reply, Request, RequestError, Response, WatchDelivery, WatchKind};
use synod_request::groups::{Call, CallError, LeaderCall};
use synod_tables::Router;
use tokio::sync::{mpsc, oneshot};

pub(super) struct Link {
    pub id: NodeId,
    pub router: Router,
    pub readers: Readers,
    rule: Arc<Mutex<Option<Rule>>>,
}

struct Rule {
    selects: Box<dyn Fn(&Request) -> bool + Send>,
    held: mpsc::UnboundedSender<Held>,
}

/// A request that has not reached the node.
pub(super) struct Held {
    node: NodeHandle,
    request: Request,
    reply: oneshot::Sender<Reply>,
}

impl Link {
    pub fn new(id: NodeId, node: NodeHandle, readers: Readers) -> Self {
        let (handle, inbox) = NodeHandle::new(INBOX);
        let router = Router::new(handle.with_clock(node.clock().clone()));
        let link = Link { id, router, readers, rule: Arc::default() };
        tokio::spawn(forward(inbox, node, link.rule.clone()));
        link
    }

    /// Passes the selected requests to the script, until it drops the receiver or sets another rule.
    pub fn hold(
        &self,
        selects: impl Fn(&Request) -> bool + Send + 'static,
    ) -> mpsc::UnboundedReceiver<Held> {
        let (held, receiver) = mpsc::unbounded_channel();
        *lock(&self.rule) = Some(Rule { selects: Box::new(selects), held });
        receiver
    }

    /// Like `hold`, for calls to the leaders of partitions.
    pub fn hold_calls(
        &self,
        selects: impl Fn(GroupId, &LeaderCall) -> bool + Send + 'static,
    ) -> mpsc::UnboundedReceiver<Held> {
        self.hold(move |request| match request {
            Request::Groups { call: Call::Leader { group, call }, .. } => selects(*group, call),
            _ => false,
        })
    }

    pub fn new_broker(&self) -> Arc<Broker> {
        let options = BrokerOptions {
            node: self.id,
            readers: self.readers.clone(),
            flags: "auto.create.topics.enable=false num.partitions=1".parse().unwrap(),
            cleanup_interval: Duration::from_secs(60),
            run_blocking: |work| work(),
        };
        Broker::new(self.router.clone(), options)
    }
}

impl Held {
    /// Returns when the node has replied.
    pub async fn deliver(self) {
        drop(self.reply.send(self.node.request(self.request).await));
    }

    /// Like `deliver`. Returns a measure of the reply's size: the length of its text.
    pub async fn deliver_and_measure(self) -> usize {
        let reply = self.node.request(self.request).await;
        let size = format!("{reply:?}").len();
        drop(self.reply.send(reply));
        size
    }

    /// Fails a call to a partition without delivering it.
    pub fn refuse(self, error: CallError) {
        drop(self.reply.send(Ok((Header::default(), Response::Groups(Err(error))))));
    }

    /// Tells the sender that the outcome is unknown. The request can still be delivered.
    pub fn time_out(self) -> Held {
        drop(self.reply.send(Err(RequestError::TimedOut)));
        Held { reply: oneshot::channel().0, ..self }
    }
}

async fn forward(
    mut inbox: mpsc::Receiver<Inbound>,
    node: NodeHandle,
    rule: Arc<Mutex<Option<Rule>>>,
) {
    let mut watches = Vec::new();
    while let Some(inbound) = inbox.recv().await {
        match inbound {
            Inbound::Request(request, reply) => {
                let held = Held { node: node.clone(), request, reply };
                match &*lock(&rule) {
                    Some(rule) if !rule.held.is_closed() && (rule.selects)(&held.request) => {
                        drop(rule.held.send(held));
                    }
                    _ => drop(tokio::spawn(held.deliver())),
                }
            }
            Inbound::OpenStream(stream, deliveries) => {
                let (header, kind) = (Header::default(), WatchKind::Created);
                let created = WatchDelivery { stream, watch_id: 0, header, kind, bytes: 0 };
                drop(deliveries.try_send(created));
                watches.push(deliveries);
            }
            Inbound::Watch(_) => {}
            Inbound::RequestBy(..) => panic!("scripts have no users"),
        }
    }
}

const INBOX: usize = 1024;

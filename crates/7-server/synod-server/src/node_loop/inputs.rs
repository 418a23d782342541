//! Hands the loop's inputs to the node: the requests of clients, and the events of peers and of the engine.

use synod_base::Instant;
use synod_client::Inbound;
use synod_node::request::Reply;
use synod_node::{Identity, Request};
use synod_storage::engine::EngineError;
use synod_worker::check_job_records;
use tokio::sync::oneshot;

use super::waiting::WaitingRequest;
use super::{EngineEvent, NodeLoop, RequestKind, conditional_write, route_authors};
use crate::error::ServerError;
use crate::peer::{JoinAnswer, PeerEvent};

/// Requests, and frames, that the node takes before it must turn.
const MAX_INPUTS_PER_TURN: usize = 4096;

impl NodeLoop {
    /// Takes a bounded amount of pending input without waiting.
    pub(super) fn drain_inputs(&mut self) -> Result<(), ServerError> {
        // Needed under constant load too: the node truncates its log only after a persist completes.
        if let Ok(event) = self.engine_events.try_recv() {
            self.on_engine(event)?;
        }
        if self.tasks.are_running() {
            self.tasks.collect(&mut self.node, self.clock.now());
        }
        self.collect_log()?;
        self.take_frames();
        for _ in 0..MAX_INPUTS_PER_TURN {
            let Ok(inbound) = self.inbox.try_recv() else { break };
            self.lone_requests = 0;
            self.on_inbound(inbound);
        }
        Ok(())
    }

    fn take_frames(&mut self) {
        for _ in 0..MAX_INPUTS_PER_TURN {
            let Ok(event) = self.peer_events.try_recv() else { break };
            self.on_peer(event);
        }
    }

    pub(super) fn on_inbound(&mut self, inbound: Inbound) {
        let since = std::time::Instant::now();
        let now = self.clock.node_time(since);
        match inbound {
            Inbound::Request(request, reply) => {
                self.submit(now, since, Identity::Node, request, reply)
            }
            Inbound::RequestBy(who, request, reply) => self.submit(now, since, who, request, reply),
            Inbound::OpenStream(stream, deliveries) => self.streams.open(stream, deliveries),
            Inbound::Watch(request) => {
                self.streams.on_request(&request);
                self.node.on_watch(now, request);
            }
        }
    }

    fn submit(
        &mut self,
        now: Instant,
        since: std::time::Instant,
        who: Identity,
        mut request: Request,
        mut reply: oneshot::Sender<Reply>,
    ) {
        let kind = RequestKind::of(&request);
        if let Request::Write(command) = &mut request {
            let (auth, kv) = (self.node.auth(), self.node.kv());
            let checked = route_authors::check(auth, kv, &who, command).and_then(|mut all| {
                all.extend(check_job_records(auth, kv, &who, command)?);
                Ok(all)
            });
            match checked {
                Ok(conditions) => reply = conditional_write::require(conditions, command, reply),
                // The client may have gone.
                Err(refusal) => return drop(reply.send(Err(refusal.into()))),
            }
        }
        let is_proposal = matches!(request, Request::Write(_));
        if is_proposal {
            self.metrics.proposals.inc();
            self.metrics.etcd.proposals_pending.inc();
        }
        if matches!(request, Request::MemberAdd { .. } | Request::MemberRemove { .. }) {
            let connected = self.transport.connected();
            let connected = connected.map(|(peer, at)| (peer, self.clock.node_time(at)));
            self.node.on_connections(connected.collect());
        }
        let token = self.waiting.insert(WaitingRequest { reply, kind, is_proposal, since });
        self.node.on_request_by(now, who, token, request);
    }

    pub(super) fn on_peer(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Frame { from, body, connection, permit } => {
                self.metrics.peer_frames_received.inc();
                self.traffic.received(from, &body);
                if let Err(error) = self.node.on_frame(self.clock.now(), from, body) {
                    if let Some(suppressed) = self.bad_frames.pass() {
                        tracing::warn!(%from, suppressed, "malformed frame, closing the \
                            connection: {error}");
                    }
                    connection.close();
                }
                drop(permit);
            }
            PeerEvent::Connected { from, peer_url } => self.transport.learn(from, &peer_url),
            PeerEvent::Unreachable(peer) => {
                if let Some(member) = self.node.members().iter().find(|node| node.id == peer) {
                    self.metrics.peer_failures(member).inc();
                }
                self.node.on_peer_unreachable(peer);
            }
            PeerEvent::Refused(peer) => {
                self.metrics.peer_refusals.inc();
                self.node.on_peer_refused(peer);
            }
            PeerEvent::Outdated(peer) => self.on_older_peer(peer),
            PeerEvent::Join(answer) => {
                let (cluster, format) = (self.node.header().cluster, self.node.format());
                // The one who asked may have gone; then nobody is told.
                drop(answer.send(JoinAnswer::new(cluster, self.node.members(), format)));
            }
        }
    }

    pub(super) fn on_engine(&mut self, event: EngineEvent) -> Result<(), ServerError> {
        match event {
            EngineEvent::Persisted { ticket, result: Ok(()) } => {
                self.node.on_engine_persisted(ticket)
            }
            EngineEvent::Persisted { ticket, result: Err(EngineError::NoSpace(why)) } => {
                tracing::warn!("the storage engine ran out of disk space: {why}");
                self.disk.retry_persist(ticket);
            }
            EngineEvent::Persisted { result: Err(error), .. } | EngineEvent::Unreadable(error) => {
                return Err(error.into());
            }
        }
        Ok(())
    }
}

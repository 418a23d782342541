//! Connects a program to the cluster. Requests go to one host and fail over to another. Watches resume there
//! from their last revision, as those of a remote client do.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{NodeId, Revision, Term};
use synod_client::Inbound;
use synod_client::embedded::Authorizer;
use synod_node::{
    Header, Reply, Request, RequestError, RequestToken, StreamId, WatchDelivery, WatchKind,
    WatchRequest, WatchSpec,
};
use synod_request::Identity;
use synod_request::auth::{AuthQuestion, AuthRefusal};
use tokio::sync::{mpsc, oneshot};

use super::ProgramAlarm;
use crate::etcd::{WireAnswer, client};
use crate::faults::MILLIS;
use crate::history::Answer;
use crate::host::CLUSTER;
use crate::run::{Alarm, Run};

/// Permits everything, as a cluster without users does. etcd's API has no call that checks a permission.
#[derive(Debug)]
pub(super) struct NoUsers;

impl Authorizer for NoUsers {
    fn check(&self, _: &Identity, _: &AuthQuestion) -> Option<Result<(), AuthRefusal>> {
        Some(Ok(()))
    }
}

/// The client of one program.
#[derive(Debug)]
pub(super) struct Connection {
    inbox: mpsc::Receiver<Inbound>,
    host: NodeId,
    pub(super) is_alive: bool,
    calls: BTreeMap<RequestToken, (Request, oneshot::Sender<Reply>)>,
    /// By the number that the program knows.
    streams: BTreeMap<StreamId, Stream>,
}

#[derive(Debug)]
struct Stream {
    deliveries: mpsc::Sender<WatchDelivery>,
    spec: Option<WatchSpec>,
    /// The program knows that it stands.
    is_created: bool,
    /// By the number that the host knows; `None` while it is not open.
    open: Option<StreamId>,
}

impl Connection {
    pub(super) fn new(inbox: mpsc::Receiver<Inbound>, host: NodeId) -> Self {
        let (calls, streams) = (BTreeMap::new(), BTreeMap::new());
        Connection { inbox, host, is_alive: true, calls, streams }
    }

    /// The program's next request; none after it has crashed.
    pub(super) fn next(&mut self) -> Option<Inbound> {
        loop {
            let inbound = self.inbox.try_recv().ok()?;
            if self.is_alive {
                return Some(inbound);
            }
        }
    }
}

impl Run {
    pub(super) fn on_program_request(&mut self, number: usize, inbound: Inbound) {
        match inbound {
            Inbound::Request(request, reply) | Inbound::RequestBy(_, request, reply) => {
                self.program_calls(number, request, reply);
            }
            Inbound::OpenStream(stream, deliveries) => {
                let new = Stream { deliveries, spec: None, is_created: false, open: None };
                self.connection(number).streams.insert(stream, new);
            }
            Inbound::Watch(WatchRequest::Create { stream, spec }) => {
                if let Some(stream) = self.connection(number).streams.get_mut(&stream) {
                    stream.spec = Some(spec);
                }
                self.open_program_watch(number, stream);
            }
            Inbound::Watch(WatchRequest::Close { stream }) => {
                let host = self.connection(number).host;
                let closed = self.connection(number).streams.remove(&stream);
                if let Some(open) = closed.and_then(|stream| stream.open) {
                    self.world.close_watch(host, open);
                }
            }
            // Their room is given back when they are delivered.
            Inbound::Watch(_) => {}
        }
    }

    fn program_calls(&mut self, number: usize, request: Request, reply: oneshot::Sender<Reply>) {
        let host = self.connection(number).host;
        let Some(token) = self.call(host, &request) else {
            self.fail_over_program(number);
            drop(reply.send(Err(RequestError::NoLeader)));
            return;
        };
        self.connection(number).calls.insert(token, (request, reply));
        let alarm = Alarm::Programs(ProgramAlarm::Timeout(number, token));
        self.alarm_at(self.world.now + CALL_TIMEOUT, alarm);
    }

    pub(super) fn on_program_timeout(&mut self, number: usize, token: RequestToken) {
        if let Some((_, reply)) = self.connection(number).calls.remove(&token) {
            drop(reply.send(Err(RequestError::TimedOut)));
            self.fail_over_program(number);
        }
    }

    /// The program that waits for this answer.
    pub(in crate::run) fn program_of(&self, host: NodeId, token: RequestToken) -> Option<usize> {
        let waits = |c: &Connection| c.host == host && c.calls.contains_key(&token);
        self.programs.running.iter().position(|program| waits(&program.connection))
    }

    pub(in crate::run) fn on_program_answer(
        &mut self,
        number: usize,
        token: RequestToken,
        answer: WireAnswer,
    ) {
        let host = self.connection(number).host;
        let Some((request, reply)) = self.connection(number).calls.remove(&token) else { return };
        let Some(answer) = self.read_answer(host, &request, answer) else { return };
        if answer.is_ok() && self.world.now > self.heal_at + crate::run::RECOVERY_TIMEOUT / 2 {
            self.answered_after_healing += 1;
        }
        let is_lost = matches!(answer, Err(RequestError::NoLeader));
        let header = |Answer { revision, response }| (header(host, revision), response);
        drop(reply.send(answer.map(header)));
        if is_lost {
            self.fail_over_program(number);
        }
        self.step_programs();
    }

    /// Its host has failed it: what was asked there has no answer, and another host is asked next.
    fn fail_over_program(&mut self, number: usize) {
        let next = self.random_host();
        let connection = self.connection(number);
        let host = std::mem::replace(&mut connection.host, next);
        let mut closed = Vec::new();
        for (_, reply) in std::mem::take(&mut connection.calls).into_values() {
            drop(reply.send(Err(RequestError::Stopped)));
        }
        for stream in connection.streams.values_mut() {
            closed.extend(stream.open.take());
        }
        for stream in closed {
            self.world.close_watch(host, stream);
        }
    }

    pub(in crate::run) fn disconnect_programs(&mut self, host: NodeId) {
        for number in 0..self.programs.running.len() {
            if self.connection(number).host == host {
                self.fail_over_program(number);
            }
        }
    }

    /// Opens the watches that have lost their host.
    pub(super) fn reopen_program_watches(&mut self) {
        for number in 0..self.programs.running.len() {
            let streams = &self.connection(number).streams;
            let is_lost = |stream: &Stream| stream.open.is_none() && stream.spec.is_some();
            let lost = streams.iter().filter(|(_, stream)| is_lost(stream));
            for stream in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.open_program_watch(number, stream);
            }
        }
    }

    fn open_program_watch(&mut self, number: usize, id: StreamId) {
        self.next_stream += 1;
        let open = StreamId(self.next_stream);
        let connection = self.connection(number);
        let (host, is_alive) = (connection.host, connection.is_alive);
        let Some(stream) = connection.streams.get_mut(&id) else { return };
        let Some(spec) = &stream.spec else { return };
        let create = client::watch_create(spec);
        stream.open = Some(open);
        if is_alive && !self.world.watch(host, open, create) {
            self.fail_over_program(number);
        }
    }

    /// A message of a stream; false if no program listens to it.
    pub(in crate::run) fn on_program_watch(
        &mut self,
        host: NodeId,
        stream: StreamId,
        message: &Bytes,
        bytes: usize,
    ) -> bool {
        let listens = |c: &Connection| {
            let here = c.streams.iter().find(|(_, known)| known.open == Some(stream));
            here.map(|(id, _)| *id).filter(|_| c.host == host)
        };
        let mut programs = self.programs.running.iter().enumerate();
        let Some((number, id)) =
            programs.find_map(|(number, program)| Some((number, listens(&program.connection)?)))
        else {
            return false;
        };
        let Some((revision, kind)) = self.read_watch_message(host, message.clone()) else {
            return true;
        };
        if let Some(stream) = self.connection(number).streams.get_mut(&id) {
            stream.on_delivery(id, header(host, revision), kind);
        }
        let most = self.rng.u64(..=20) * MILLIS;
        let drained = Alarm::Programs(ProgramAlarm::Drained(number, stream, bytes));
        self.alarm_at(self.world.now + most, drained);
        self.step_programs();
        true
    }

    pub(super) fn drain_program_watch(&mut self, number: usize, stream: StreamId, bytes: usize) {
        let connection = self.connection(number);
        if connection.streams.values().any(|known| known.open == Some(stream)) {
            let host = connection.host;
            self.world.drained(host, stream, bytes);
        }
    }

    fn connection(&mut self, number: usize) -> &mut Connection {
        &mut self.programs.running[number].connection
    }
}

impl Stream {
    fn on_delivery(&mut self, id: StreamId, header: Header, kind: WatchKind) {
        let Some(spec) = &mut self.spec else { return };
        let next = header.revision.next();
        let mut should_deliver = true;
        match &kind {
            WatchKind::Created => {
                if spec.start_revision == Revision(0) {
                    spec.start_revision = next;
                }
                should_deliver = !std::mem::replace(&mut self.is_created, true);
            }
            WatchKind::Events { events, .. } => {
                let last = events.last().map(|event| event.event.kv.mod_revision.next());
                spec.start_revision = last.unwrap_or(spec.start_revision);
            }
            WatchKind::Progress => spec.start_revision = spec.start_revision.max(next),
            WatchKind::Canceled { .. } | WatchKind::Forbidden(_) => self.spec = None,
        }
        if should_deliver {
            let delivery = WatchDelivery { stream: id, watch_id: 0, header, kind, bytes: 0 };
            // A program that has dropped the watch needs none.
            drop(self.deliveries.try_send(delivery));
        }
    }
}

fn header(member: NodeId, revision: Revision) -> Header {
    Header { cluster: CLUSTER, member, revision, term: Term(0) }
}

/// A call without an answer for this long is given up: unknown.
const CALL_TIMEOUT: u64 = 6_000 * MILLIS;

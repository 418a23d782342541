//! Carries the questions and answers of direct reads over the simulated network.
//!
//! A paused host answers too, as a peer thread does while the node's loop is stuck.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, NodeId, lock};
use synod_groups::Readers;
use synod_tables::Router;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::checker::Shared;
use crate::run::{Alarm, Run};

#[derive(Default)]
pub(super) struct PeerReads {
    unsent: Arc<Mutex<Vec<Message>>>,
    in_flight: BTreeMap<u64, Message>,
}

struct Message {
    from: NodeId,
    to: NodeId,
    body: Bytes,
    is_answer: bool,
    client: mpsc::UnboundedSender<Bytes>,
}

impl PeerReads {
    pub(super) fn attach(
        &self,
        router: Router,
        from: NodeId,
        readers: &Readers,
        clocks: &Arc<Mutex<(Instant, Duration)>>,
        checker: &Shared,
    ) -> Router {
        let (readers, clocks) = (readers.clone(), clocks.clone());
        let (unsent, checker) = (self.unsent.clone(), checker.clone());
        router.with_peer_reads(move |group, request, encode| {
            let (peers, now) = (Vec::from_iter(readers.peers_for_read(group)), *lock(&clocks));
            let to = *peers.iter().cycle().nth(now.1.subsec_millis() as usize % 2)?;
            let (read, body) = readers.begin_peer_read(group, to, request, encode, || now)?;
            let (client, mut answers) = mpsc::unbounded_channel();
            let (readers, checker, unsent) = (readers.clone(), checker.clone(), unsent.clone());
            Some(Box::pin(async move {
                // The channel stays open, so a lost message is noticed only by the timeout.
                let message = Message { from, to, body, is_answer: false, client: client.clone() };
                lock(&unsent).push(message);
                let answer = timeout(ANSWER_TIMEOUT, answers.recv()).await.ok()??;
                let result = readers.finish_peer_read(read, answer).expect("a valid answer");
                result.inspect(|_| checker.open().count("peer-reads"))
            }))
        })
    }
}

impl Run {
    pub(super) fn send_peer_reads(&mut self) {
        let unsent = std::mem::take(&mut *lock(&self.tables.peer_reads.unsent));
        for message in unsent {
            self.send_peer_read(message);
        }
    }

    fn send_peer_read(&mut self, message: Message) {
        let arrivals = self.world.network.arrivals(self.world.now, message.from, message.to);
        if let Some(at) = arrivals.first() {
            let number = self.number();
            self.tables.peer_reads.in_flight.insert(number, message);
            self.alarm_at(*at, Alarm::PeerRead(number));
        }
    }

    pub(in crate::run) fn deliver_peer_read(&mut self, number: u64) {
        let Message { from, to, body, is_answer, client } =
            self.tables.peer_reads.in_flight.remove(&number).expect("an alarm rings once");
        if is_answer {
            // The client may have timed out or crashed.
            if client.send(body).is_ok() {
                self.step_tables();
            }
        } else if let Some(host) = self.world.hosts.get(&to)
            && let Some(process) = &host.process
        {
            let clocks = (host.clock.at(self.world.now), host.read_wall_clock(self.world.now));
            let answer = process.node.readers().answer_peer_read(from, body, || clocks);
            let body = answer.expect("a valid question");
            self.send_peer_read(Message { from: to, to: from, body, is_answer: true, client });
        }
    }
}

const ANSWER_TIMEOUT: Duration = Duration::from_millis(30);

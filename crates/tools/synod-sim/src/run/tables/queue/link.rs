//! The connection between a queue's client and its node. It loses answers, and delivers calls late.
//!
//! Its watches deliver no events, so workers find the tasks in the queue's keys by their timer.

use fastrand::Rng;
use synod_client::{Embedded, Inbound, NodeHandle};
use synod_node::{Header, Request, RequestError, WatchDelivery, WatchKind};
use tokio::task::JoinSet;

use crate::run::tables::checker::Shared;
use crate::run::tables::work::pause;

pub(in crate::run::tables) fn connect(
    tasks: &mut JoinSet<()>,
    node: NodeHandle,
    checker: Shared,
    mut rng: Rng,
) -> Embedded {
    let (client, mut inbox) = NodeHandle::new(crate::run::tables::INBOX);
    let client = Embedded::new(client.with_clock(node.clock().clone()));
    tasks.spawn(async move {
        let (mut calls, mut watches) = (JoinSet::new(), Vec::new());
        while let Some(inbound) = inbox.recv().await {
            while calls.try_join_next().is_some() {}
            let node = node.clone();
            match inbound {
                Inbound::Request(request @ Request::Groups { .. }, reply)
                    if !checker.open().is_healed && rng.u8(..20) == 0 =>
                {
                    checker.open().count("lost_answers");
                    drop(reply.send(Err(RequestError::TimedOut)));
                    let (mut rng, most_millis) = (rng.fork(), if rng.bool() { 1 } else { 1_000 });
                    calls.spawn(async move {
                        pause(&mut rng, most_millis).await;
                        drop(node.request(request).await);
                    });
                }
                Inbound::Request(request, reply) => {
                    calls.spawn(async move { drop(reply.send(node.request(request).await)) });
                }
                Inbound::OpenStream(stream, deliveries) => {
                    let (header, kind) = (Header::default(), WatchKind::Created);
                    let created = WatchDelivery { stream, watch_id: 0, header, kind, bytes: 0 };
                    drop(deliveries.try_send(created));
                    watches.push(deliveries);
                }
                _ => {}
            }
        }
    });
    client
}

//! A leader that is told to stop hands leadership over first: its cluster goes on at once, instead of
//! waiting for an election timeout.

use std::time::Duration;

use synod_base::NodeId;
use synod_client::Inbound;
use synod_node::Request;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::NodeLoop;
use crate::error::ServerError;

impl NodeLoop {
    /// Goes on as ever until another leads, or it takes too long.
    pub(super) async fn hand_over(&mut self) -> Result<(), ServerError> {
        self.leave_groups().await?;
        let Some(heir) = self.heir() else { return Ok(()) };
        tracing::info!(%heir, "transferring leadership");
        let (reply, mut moved) = oneshot::channel();
        self.on_inbound(Inbound::Request(Request::MoveLeader { to: heir }, reply));
        let patience = Instant::now() + HAND_OVER_TIMEOUT;
        loop {
            let deadline = self.settle().await.map(|next| self.clock.at(next))?;
            tokio::select! {
                biased;
                _ = &mut moved => return Ok(()),
                () = sleep_until(patience) => return Ok(()),
                Some(event) = self.peer_events.recv() => self.on_peer(event),
                Some(inbound) = self.inbox.recv() => self.on_inbound(inbound),
                () = sleep_until(deadline) => {}
            }
        }
    }

    /// The same for the partitions that it leads. Peers hear meanwhile that they are to call no more.
    async fn leave_groups(&mut self) -> Result<(), ServerError> {
        let patience = Instant::now() + 4 * HAND_OVER_TIMEOUT;
        while Instant::now() < patience && self.node.leave_groups() {
            let next_look = Instant::now() + LOOK_AGAIN_AFTER;
            while Instant::now() < next_look {
                self.take_waiting()?;
                let deadline = self.settle().await.map(|next| self.clock.at(next))?;
                tokio::select! {
                    Some(event) = self.peer_events.recv() => self.on_peer(event),
                    Some(inbound) = self.inbox.recv() => self.on_inbound(inbound),
                    job = self.tasks.next() => {
                        self.tasks.finish(&mut self.node, self.clock.now(), job);
                    }
                    () = sleep_until(next_look.min(deadline)) => {}
                }
            }
            self.settle().await?;
        }
        Ok(())
    }

    /// Another voter that can be reached, if this node leads.
    fn heir(&self) -> Option<NodeId> {
        let own = self.node.header().member;
        if self.node.status().leader != own {
            return None;
        }
        let members = self.node.members();
        let mut voters = members.iter().filter(|m| !m.is_learner && m.id != own).map(|m| m.id);
        voters.find(|id| self.transport.is_connected(*id))
    }
}

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// A transfer takes a round trip or two.
const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(500);

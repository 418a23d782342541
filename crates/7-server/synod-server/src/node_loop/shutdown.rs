//! A leader transfers leadership before it shuts down, so that the cluster need not wait for an election
//! timeout.

use std::time::Duration;

use synod_base::NodeId;
use synod_client::Inbound;
use synod_node::Request;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::NodeLoop;
use crate::error::ServerError;

impl NodeLoop {
    /// Keeps serving until another node leads, or the transfer times out.
    pub(super) async fn transfer_leadership(&mut self) -> Result<(), ServerError> {
        self.leave_groups().await?;
        let Some(transferee) = self.transferee() else { return Ok(()) };
        tracing::info!(%transferee, "transferring leadership");
        let (reply, mut moved) = oneshot::channel();
        self.on_inbound(Inbound::Request(Request::MoveLeader { to: transferee }, reply));
        let timeout_at = Instant::now() + TRANSFER_TIMEOUT;
        loop {
            let deadline = self.run_turns().await.map(|next| self.clock.at(next))?;
            tokio::select! {
                biased;
                _ = &mut moved => return Ok(()),
                () = sleep_until(timeout_at) => return Ok(()),
                Some(event) = self.peer_events.recv() => self.on_peer(event),
                Some(inbound) = self.inbox.recv() => self.on_inbound(inbound),
                finished = self.log.next() => self.on_logged(finished)?,
                () = sleep_until(deadline) => {}
            }
        }
    }

    /// Transfers the leadership of partitions. Peers are notified meanwhile to send no more calls.
    async fn leave_groups(&mut self) -> Result<(), ServerError> {
        let mut timeout_at = Instant::now() + LEAVE_TIMEOUT;
        while self.node.leave_groups() {
            let would_lose_writes = self.node.has_unlogged_replies();
            // A long command keeps them out of the log, and the process cannot end before it does.
            if would_lose_writes && self.tasks.are_running() {
                timeout_at = Instant::now() + LEAVE_TIMEOUT;
            } else if timeout_at <= Instant::now() {
                if would_lose_writes {
                    tracing::error!("stopping without the last asynchronous writes to Redis keys");
                }
                break;
            }
            let next_poll = Instant::now() + POLL_INTERVAL;
            while Instant::now() < next_poll {
                self.drain_inputs()?;
                let deadline = self.run_turns().await.map(|next| self.clock.at(next))?;
                tokio::select! {
                    Some(event) = self.peer_events.recv() => self.on_peer(event),
                    Some(inbound) = self.inbox.recv() => self.on_inbound(inbound),
                    job = self.tasks.next() => {
                        self.tasks.finish(&mut self.node, self.clock.now(), job);
                    }
                    finished = self.log.next() => self.on_logged(finished)?,
                    () = sleep_until(next_poll.min(deadline)) => {}
                }
            }
            self.run_turns().await?;
        }
        Ok(())
    }

    /// Another voter that can be reached, if this node leads.
    fn transferee(&self) -> Option<NodeId> {
        let own = self.node.header().member;
        if self.node.status().leader != own {
            return None;
        }
        let members = self.node.members();
        let mut voters = members.iter().filter(|m| !m.is_learner && m.id != own).map(|m| m.id);
        voters.find(|id| self.transport.is_connected(*id))
    }
}

const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A transfer takes a round trip or two.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

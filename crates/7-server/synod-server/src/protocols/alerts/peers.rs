//! Requests the reports of all other members concurrently, over persistent connections.
//!
//! A call that misses its round goes on, and the next round uses its connection. A new connection takes up
//! to four round trips, so a member behind a slow link would otherwise never be heard.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod_alerts::PeerReport;
use synod_base::NodeId;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use super::AlertState;
use crate::peer::{Dialer, GossipClient, Local, Topic};

/// A member, as far as alerts need it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub id: u64,
    pub name: String,
    pub url: String,
}

pub(super) struct Peers {
    local: Local,
    dialer: Dialer,
    links: BTreeMap<NodeId, Link>,
}

enum Link {
    Idle(GossipClient),
    /// The call of an earlier round. Its answer is ignored, because only a fresh report may elect a sender.
    Late(Call),
}

type Call = JoinHandle<Option<(GossipClient, Bytes)>>;

impl Peers {
    pub fn new(alert_state: &AlertState) -> Peers {
        Peers {
            local: alert_state.local,
            dialer: alert_state.dialer.clone(),
            links: BTreeMap::new(),
        }
    }

    /// Leaves the note with each, unless it is empty; the reports of those that answer in time.
    pub async fn call(&mut self, members: &[Peer], note: &[u8]) -> BTreeMap<NodeId, PeerReport> {
        let (mut links, note) = (std::mem::take(&mut self.links), Bytes::copy_from_slice(note));
        let others = Vec::from_iter(members.iter().filter(|peer| peer.id != self.local.node.0));
        let calls =
            others.iter().map(|peer| self.call_one(peer, links.remove(&NodeId(peer.id)), &note));
        let outcomes = join_all(calls).await;
        let mut reports = BTreeMap::new();
        for (peer, outcome) in others.into_iter().zip(outcomes) {
            let id = NodeId(peer.id);
            match outcome {
                Ok(Some((client, answer))) => {
                    self.links.insert(id, Link::Idle(client));
                    reports.insert(id, serde_json::from_slice(&answer).unwrap_or_default());
                }
                Ok(None) => {}
                Err(late) => drop(self.links.insert(id, Link::Late(late))),
            }
        }
        reports
    }

    /// Fails with the call that is still running when the round ends.
    async fn call_one(
        &self,
        peer: &Peer,
        link: Option<Link>,
        note: &Bytes,
    ) -> Result<Option<(GossipClient, Bytes)>, Call> {
        let deadline = Instant::now() + ROUND_TIMEOUT;
        let wait = async |mut call: Call| match timeout_at(deadline, &mut call).await {
            Ok(outcome) => Ok(outcome.expect("a call does not panic")),
            Err(_) => Err(call),
        };
        let kept = match link {
            Some(Link::Idle(client)) => Some(client),
            Some(Link::Late(call)) => wait(call).await?.map(|(client, _)| client),
            None => None,
        };
        let (local, dialer) = (self.local, self.dialer.clone());
        let (peer, note) = (peer.clone(), note.clone());
        let call = async move {
            // It may have been closed meanwhile.
            if let Some(kept) = kept
                && let Some(answer) = kept.call(&note).await
            {
                return Some(answer);
            }
            let dialing =
                GossipClient::dial(&dialer, local, NodeId(peer.id), &peer.url, Topic::Alerts);
            dialing.await?.call(&note).await
        };
        wait(tokio::spawn(async move { timeout(CALL_TIMEOUT, call).await.ok()? })).await
    }
}

/// A member with a longer round trip counts as down.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// Connecting, TLS, the handshake and a call are four round trips.
const CALL_TIMEOUT: Duration = ROUND_TIMEOUT.saturating_mul(4);

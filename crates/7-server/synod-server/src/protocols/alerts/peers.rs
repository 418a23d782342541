//! Requests the reports of all other members concurrently, over persistent connections.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod_alerts::PeerReport;
use synod_base::NodeId;
use tokio::time::timeout;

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
    open: BTreeMap<NodeId, GossipClient>,
}

impl Peers {
    pub fn new(alert_state: &AlertState) -> Peers {
        Peers {
            local: alert_state.local,
            dialer: alert_state.dialer.clone(),
            open: BTreeMap::new(),
        }
    }

    /// Leaves the note with each, unless it is empty; the reports of those that answer in time.
    pub async fn call(&mut self, members: &[Peer], note: &[u8]) -> BTreeMap<NodeId, PeerReport> {
        let (local, dialer) = (self.local, &self.dialer);
        let mut open = std::mem::take(&mut self.open);
        let mut calls = Vec::new();
        for peer in members.iter().filter(|peer| peer.id != local.node.0) {
            let id = NodeId(peer.id);
            let kept = open.remove(&id);
            calls.push(timeout(TIMEOUT, async move {
                // It may have been closed meanwhile.
                if let Some(kept) = kept
                    && let Some(answer) = kept.call(note).await
                {
                    return Some((id, answer));
                }
                let caller =
                    GossipClient::dial(dialer, local, id, &peer.url, Topic::Alerts).await?;
                Some((id, caller.call(note).await?))
            }));
        }
        let mut reports = BTreeMap::new();
        for (id, (caller, note)) in join_all(calls).await.into_iter().flatten().flatten() {
            self.open.insert(id, caller);
            reports.insert(id, serde_json::from_slice(&note).unwrap_or_default());
        }
        reports
    }
}

/// Connecting, TLS, the handshake and a call are four round trips, maybe around the world.
const TIMEOUT: Duration = Duration::from_secs(2);

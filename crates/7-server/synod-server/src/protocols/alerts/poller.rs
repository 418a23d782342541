//! Collects one round's input: this node's state and the peers' reports. Every query has a timeout,
//! because this node itself may be failing.

use std::sync::Arc;
use std::time::Duration;

use synod_alerts::{Round, Scrape, Settings};
use synod_base::{NodeId, Term};
use synod_client::Embedded;
use synod_client::mirror::Mirror;
use synod_node::{Member, Request, Response};
use synod_registry::View;
use tokio::time::timeout;

use super::peers::{Peer, Peers};
use crate::metrics::Metrics;
use crate::protocols::ServerContext;

pub(super) struct Poller {
    /// As last known.
    pub members: Vec<Peer>,
    kv: Embedded,
    settings: Mirror<Settings>,
    services: View,
    metrics: Arc<Metrics>,
    peers: Peers,
    leader: Option<(Term, NodeId)>,
    /// Settings and services have caught up since that leader is known.
    is_current: bool,
}

/// A round without its readings, and the metrics to make them of.
pub(super) struct PollResult {
    pub round: Round,
    pub page: Option<Scrape>,
}

impl Poller {
    pub fn new(context: &ServerContext<'_>) -> Poller {
        Poller {
            members: Vec::new(),
            kv: Embedded::new(context.node.clone()),
            settings: context.alert_state.settings.clone(),
            services: context.services.clone(),
            metrics: context.node_metrics.clone(),
            peers: Peers::new(context.alert_state),
            leader: None,
            is_current: false,
        }
    }

    pub async fn round(&mut self) -> PollResult {
        let page = self.ask_status().await;
        if self.leader.is_some() && !self.is_current {
            let both = async {
                self.settings.catch_up(&self.kv).await?;
                self.services.catch_up(&self.kv).await
            };
            self.is_current = matches!(timeout(TIMEOUT, both).await, Ok(Ok(())));
        }
        if self.settings.read(Settings::is_loaded) {
            self.ask_members().await;
        }
        let round = Round {
            reports: self.peers.call(&self.members, &[]).await,
            leader: self.leader,
            members: self.members.iter().map(|one| (NodeId(one.id), one.name.clone())).collect(),
            is_current: self.is_current,
            services: self.services.read(|catalog| catalog.services().clone()),
            ..Round::default()
        };
        PollResult { round, page }
    }

    async fn ask_status(&mut self) -> Option<Scrape> {
        let (leader, page) = match timeout(TIMEOUT, self.kv.node().request(Request::Status)).await {
            Ok(Ok((header, Response::Status(status)))) => (
                (status.leader != NodeId::NONE).then_some((status.term, status.leader)),
                Some(Scrape(self.metrics.render(Some((&header, &status))))),
            ),
            // Too busy to say, which changes no leader.
            Ok(_) => (self.leader, None),
            // A loop that hangs neither leads nor follows.
            Err(_) => (None, None),
        };
        self.is_current &= leader == self.leader;
        self.leader = leader;
        page
    }

    async fn ask_members(&mut self) {
        let asked = self.kv.node().request(Request::MemberList { linearizable: false });
        if let Ok(Ok((_, Response::Members { members, .. }))) = timeout(TIMEOUT, asked).await {
            let peer = |Member { id, name, peer_urls, .. }| {
                let url = peer_urls.into_iter().next().unwrap_or_default();
                Peer { id: id.0, name, url }
            };
            self.members = members.into_iter().map(peer).collect();
        }
    }
}

const TIMEOUT: Duration = Duration::from_secs(1);

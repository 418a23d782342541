//! Reports a node that its peers cannot reach, because they know it at another address, and one at whose
//! address another cluster expects a member.
//!
//! Names, proxies and NAT make it impossible to compare addresses. So the node dials its listed address, and
//! checks that the hello arrives at its own peer port.

use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use synod_base::address::host_and_port;
use synod_client::NodeHandle;
use synod_net::log_limit::LogLimit;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Dialer, GossipClient, Listener, Local, Topic};

/// Checks the node's entry in the member list.
pub(crate) struct AddressCheck {
    pub local: Local,
    pub dialer: Dialer,
    pub listener: Listener,
    pub node: NodeHandle,
    pub has_leader: watch::Receiver<bool>,
    /// The URL that the node's hellos name.
    pub listed: watch::Receiver<String>,
    /// The URLs of the peer port's sockets.
    pub bound: Vec<String>,
    /// The URLs that the operator has said lead here. A node behind NAT may be unable to dial them.
    pub forwarded: Vec<String>,
    pub is_unknown: Gauge,
}

impl AddressCheck {
    /// Returns when the node's loop has ended.
    pub(crate) async fn run(mut self) {
        let (mut failures, mut warnings) = (0_u64, LogLimit::new());
        loop {
            let listed = self.listed.borrow_and_update().clone();
            if self.node.summary().is_none_or(|summary| summary.member_count <= 1) {
                // Nobody dials a single member.
                failures = 0;
            } else if self.leads_here(&listed).await {
                self.is_unknown.set(0);
                failures = 0;
                if self.listed.changed().await.is_err() {
                    return;
                }
                continue;
            } else {
                failures += 1;
            }
            let is_unknown = failures >= MIN_FAILURES;
            self.is_unknown.set(is_unknown.into());
            if is_unknown && warnings.pass().is_some() {
                tracing::error!(
                    "this node is not known at its address: it listens on {}, but the members dial \
                     {listed}, which does not lead to it. If it has moved, stop it and run `synod \
                     members move`",
                    self.bound.join(", ")
                );
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn leads_here(&self, listed: &str) -> bool {
        let is_in =
            |urls: &[String]| urls.iter().any(|url| host_and_port(url) == host_and_port(listed));
        if is_in(&self.bound) || (is_in(&self.forwarded) && *self.has_leader.borrow()) {
            return true;
        }
        // A copy of this member would accept the hello too, so its sender is a random number.
        let sender = Local { node: self.listener.own_probe_sender(), ..self.local };
        let probe = GossipClient::dial(&self.dialer, sender, self.local.node, listed, Topic::Redis);
        matches!(timeout(PROBE_TIMEOUT, probe).await, Ok(Some(_))) && self.listener.take_own_probe()
    }
}

/// Keeps the gauge at 1 while members of another cluster dial this node.
pub(crate) async fn report_foreign_callers(listener: Listener, is_called: Gauge) {
    loop {
        let has_caller = listener.take_foreign_caller();
        is_called.set(has_caller.into());
        sleep(if has_caller { MAX_CALLER_PAUSE } else { RETRY_INTERVAL }).await;
    }
}

/// A member dials a missing peer about once a second.
const MAX_CALLER_PAUSE: Duration = Duration::from_secs(5);

/// A name may not resolve yet right after a start.
const MIN_FAILURES: u64 = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

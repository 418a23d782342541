//! Whether a proxy is part of the mesh, for `/ready`.
//!
//! The service's health does not count, because a service may wait for its proxy before it starts.

use std::time::Duration;

use synod_base::lock;
use synod_client::background::LoopStatus;
use synod_client::{Advice, Kv};
use synod_routing::mesh::rules::ROOT_KEY;
use tokio::time::{Instant, sleep};

use super::registration::LEASE_SECONDS;
use crate::state::State;

/// The cluster's last answer. Without it, an outdated copy of the registry would look current.
#[derive(Clone, Copy)]
pub(super) enum Contact {
    Accepted(Instant),
    Refused,
}

/// Why the proxy is out of the mesh. `None` if it is not, or if this is a gateway.
pub(crate) fn problem(state: &State) -> Option<&'static str> {
    let sidecar = state.sidecar.as_ref()?;
    if sidecar.member.credentials().is_expired() {
        return Some("the identity has expired");
    }
    let Contact::Accepted(at) = *lock(&sidecar.contact) else {
        return Some("the cluster refuses the proxy's login or permissions");
    };
    // A proxy that only calls others keeps working without the cluster.
    let own = &sidecar.options.inbound.as_ref()?.instance;
    if at.elapsed() > Duration::from_secs(LEASE_SECONDS.unsigned_abs()) {
        return Some("the cluster does not respond, so the registration may have expired");
    }
    state.services.read(|catalog| match catalog.instance(&own.service, &own.id) {
        Some(record) => record.draining.is_some().then_some("the instance is draining"),
        None => Some("the instance is not registered"),
    })
}

/// Never returns.
pub(crate) async fn check_contact<K: Kv>(state: &State, kv: &K) {
    let Some(sidecar) = &state.sidecar else { return std::future::pending().await };
    let status = LoopStatus::new("mesh-readiness");
    loop {
        let answer = kv.get(ROOT_KEY).await;
        match &answer {
            Ok(_) => *lock(&sidecar.contact) = Contact::Accepted(Instant::now()),
            Err(error) if error.advice() == Advice::Fix => {
                *lock(&sidecar.contact) = Contact::Refused
            }
            Err(_) => {}
        }
        status.record(answer);
        sleep(CHECK_INTERVAL).await;
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

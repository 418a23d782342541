//! What Consul's API and DNS both answer from: the registry, and the cluster as one agent.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_api::consul::Datacenter;
use synod_api::consul::services::{Agent, CatalogScope, CatalogSnapshot};
use synod_base::lock;
use synod_client::{ClientError, NodeHandle};
use synod_node::{Request, Response};
use synod_protocol::{Context, declare_settings, setting_type};
use synod_registry::View;
use synod_tables::Router;
use tokio::sync::watch;

declare_settings! {
    pub(super) const SETTINGS;
    /// Name of the datacenter in the Consul API and DNS; use the same on all nodes [default: dc1]
    pub DATACENTER: Datacenter = "datacenter",
        setting_type!(Datacenter, "NAME", str::parse, |name| name.as_str().to_owned()),
        up_help: "Name of the datacenter in the Consul API and DNS [default: dc1]";
}

/// Nothing here takes a leader.
pub(super) struct Directory {
    pub services: View,
    pub datacenter: Datacenter,
    /// Tells whether `services` is behind the cluster.
    pub router: Router,
    agent: Mutex<Option<Arc<Agent>>>,
}

impl Directory {
    pub(super) fn new(context: &Context) -> Self {
        Directory {
            services: context.services.clone(),
            datacenter: context.settings.value(&DATACENTER).unwrap_or_default(),
            router: context.tables.clone(),
            agent: Mutex::default(),
        }
    }

    /// The very same one until the members change. Where users are asked for, it is refused to who is none.
    pub(super) async fn agent(&self, caller: &NodeHandle) -> Result<Arc<Agent>, ClientError> {
        let reply = caller.request(Request::MemberList { linearizable: false }).await?;
        let (header, Response::Members { members, .. }) = reply else {
            return Err(ClientError::UnexpectedAnswer { request: "member list" });
        };
        let mut known = lock(&self.agent);
        known.take_if(|agent| !agent.has_members(&members));
        let new = || Arc::new(Agent::new(header, members, self.datacenter.clone()));
        Ok(known.get_or_insert_with(new).clone())
    }

    pub(super) fn snapshot(&self, agent: &Agent, part: &CatalogScope) -> CatalogSnapshot {
        self.services.read(|catalog| CatalogSnapshot::of(catalog, agent, part))
    }
}

/// Returns when this node is behind its cluster. It then has no leader, so a healthy one is never polled.
pub(super) async fn fallen_behind(router: &Router, has_leader: &watch::Receiver<bool>) {
    loop {
        drop(has_leader.clone().wait_for(|has| !has).await);
        if Box::pin(router.is_behind()).await {
            return;
        }
        tokio::time::sleep(LAG_CHECK_INTERVAL).await;
    }
}

const LAG_CHECK_INTERVAL: Duration = Duration::from_secs(1);

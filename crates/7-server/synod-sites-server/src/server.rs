//! Starts the routes and the background work. Until the cluster is a site, a node only watches one key.
//!
//! The leader of the coordination group dials all links and collects their metrics. It is safe if a former
//! leader continues for a while.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::routing::{get, post};
use synod_base::{Revision, lock};
use synod_client::Embedded;
use synod_client::mirror::{self, Mirror};
use synod_client::single_node::while_leader;
use synod_net::auth::AuthSnapshot;
use synod_net::expiry::{Certificate, CertificateMonitor};
use synod_protocol::outside::OutsideGate;
use synod_protocol::sites::SITE_KEY;
use synod_protocol::{ApiGuard, Context, Protocol, Service, Sockets};
use synod_redis::sites::LocalSite;
use synod_state::kv::{Event, KeyRange, KeyValue};
use synod_tables::Router;
use tokio::sync::watch;

use crate::metrics::LinkMetrics;
use crate::records::Records;
use crate::{API_PATH, LINK_PATH, admin, dialer, endpoint};

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol = Protocol::new(start);

/// What the routes and the background work share.
pub(crate) struct SitesServer {
    pub local: LocalSite,
    pub records: Records,
    pub tables: Router,
    pub kv: Embedded,
    pub guard: ApiGuard,
    pub outside: OutsideGate,
    pub users: watch::Receiver<AuthSnapshot>,
    /// Of the links that this node dials.
    pub certificates: Arc<Mutex<Vec<Certificate>>>,
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let server = Arc::new(SitesServer {
        local: LocalSite::new(context.tables.clone(), context.node_id),
        records: Records(context.tables.clone()),
        tables: context.tables.clone(),
        kv: Embedded::new(context.node.clone()),
        guard: ApiGuard::new(context),
        outside: context.outside(),
        users: context.users.clone(),
        certificates: Arc::default(),
    });
    let certificates = server.certificates.clone();
    context.extensions().get::<CertificateMonitor>()?.add(move || lock(&certificates).clone());
    context.sites.get_or_init(|| server.clone());
    context.extensions().insert(server.clone());
    crate::console::section().register(context);
    crate::doctor::register(context, server.clone());
    let metrics = LinkMetrics::default();
    context.metrics.with(|registry| registry.register_collector(Box::new(metrics.clone())));
    let routes = axum::Router::new()
        .route(API_PATH, get(admin::report).post(admin::change))
        .route(LINK_PATH, post(endpoint::serve))
        .with_state(server.clone());
    Ok(Service::new(routes).with_loop(context, "sites", async move { server.run(&metrics).await }))
}

impl SitesServer {
    async fn run(&self, metrics: &LinkMetrics) {
        let is_site = |KeyExisted(existed): &KeyExisted| existed.then_some(());
        Mirror::start(&self.kv, KeyRange::one(SITE_KEY)).wait_for(is_site).await;
        loop {
            let work = async { tokio::join!(dialer::run(self), metrics.collect(self)) };
            while_leader(self.kv.node(), Box::pin(work)).await;
            metrics.clear();
            lock(&self.certificates).clear();
        }
    }
}

#[derive(Default)]
struct KeyExisted(bool);

impl mirror::Records for KeyExisted {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        KeyExisted(!keys.is_empty())
    }

    fn apply(&mut self, _: Event) {
        self.0 = true;
    }
}

/// How often the leader reads the links and their status.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

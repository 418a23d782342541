//! One process of an instance: its address, connection pools and open requests. Routes share it.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use std::{fmt, io};

use synod_base::{LeaseId, lock};
use synod_net::tls::Stream;
use synod_registry::{InstanceRecord, Routes};
use synod_routing::backend;
use synod_routing::mesh::names::PROXY_TAG;
use synod_routing::route::Route;
use tokio::time::timeout;

use super::{Connector, http1, http2};

/// All endpoints that routes or requests use.
pub(crate) struct Endpoints {
    connector: Arc<Connector>,
    threads: usize,
    next_id: AtomicU64,
    all: Mutex<BTreeMap<Identity, Weak<Endpoint>>>,
}

pub(crate) struct Endpoint {
    id: u64,
    identity: Identity,
    open_requests: AtomicU32,
    /// Counts the calls of `close_pooled`. A connection that was in use during one is not reused.
    generation: AtomicU32,
    connector: Arc<Connector>,
    /// One per thread.
    pools: Box<[Pools]>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Identity {
    service: String,
    instance: String,
    address: String,
    /// A different lease means a different process.
    lease: LeaseId,
    tls_name: Option<String>,
    requires_http2: bool,
    is_mesh_proxy: bool,
}

#[derive(Default)]
pub(super) struct Pools {
    pub http1: http1::Pool,
    pub http2: http2::Pool,
}

/// Counts a request as open until dropped. Drains wait for it.
pub(crate) struct OpenRequest(pub(super) Arc<Endpoint>);

impl Endpoints {
    pub fn new(connector: Connector, threads: usize) -> Self {
        let (next_id, all) = Default::default();
        Endpoints { connector: Arc::new(connector), threads: threads.max(1), next_id, all }
    }

    pub fn get(&self, record: &InstanceRecord, route: &Route) -> Arc<Endpoint> {
        let instance = &record.instance;
        let tls_name = || route.tls_server_name.clone().unwrap_or_else(|| instance.address());
        let identity = Identity {
            service: instance.service.clone(),
            instance: instance.id.clone(),
            address: instance.address(),
            lease: record.lease,
            tls_name: route.tls.then(tls_name),
            requires_http2: instance.requires_http2(),
            is_mesh_proxy: instance.has_tag(PROXY_TAG),
        };
        let mut all = lock(&self.all);
        all.get(&identity).and_then(Weak::upgrade).unwrap_or_else(|| {
            let endpoint = Arc::new(Endpoint {
                id: self.next_id.fetch_add(1, Relaxed),
                identity: identity.clone(),
                open_requests: AtomicU32::new(0),
                generation: AtomicU32::new(0),
                connector: self.connector.clone(),
                pools: (0..self.threads).map(|_| Pools::default()).collect(),
            });
            all.insert(identity, Arc::downgrade(&endpoint));
            endpoint
        })
    }

    /// Reconnects to mesh proxies with each new identity, which also verifies theirs again. Never returns.
    pub async fn follow_identity(&self) {
        let Some(member) = &self.connector.member else { return std::future::pending().await };
        let mut renewals = member.renewals();
        while renewals.changed().await.is_ok() {
            let all = lock(&self.all);
            let endpoints = all.values().filter_map(Weak::upgrade);
            endpoints.filter(|one| one.is_mesh_proxy()).for_each(|one| one.close_pooled());
        }
    }

    pub fn close_idle(&self) {
        let mut all = lock(&self.all);
        all.retain(|_, endpoint| endpoint.strong_count() > 0);
        for endpoint in all.values().filter_map(Weak::upgrade) {
            endpoint.close_older_than(MAX_IDLE_TIME);
        }
    }
}

impl Routes for Endpoints {
    fn uses(&self, record: &InstanceRecord) -> bool {
        lock(&self.all).iter().any(|(identity, endpoint)| {
            identity.instance == record.instance.id
                && identity.service == record.instance.service
                && endpoint.upgrade().is_some_and(|one| one.open_requests.load(Relaxed) > 0)
        })
    }
}

impl Endpoint {
    pub fn instance(&self) -> &str {
        &self.identity.instance
    }

    /// `None` if its address has a host name.
    pub fn ip(&self) -> Option<IpAddr> {
        self.identity.address.parse::<SocketAddr>().ok().map(|address| address.ip())
    }

    pub fn requires_http2(&self) -> bool {
        self.identity.requires_http2
    }

    pub fn is_mesh_proxy(&self) -> bool {
        self.identity.is_mesh_proxy
    }

    pub(super) fn generation(&self) -> u32 {
        self.generation.load(Relaxed)
    }

    pub async fn connect(&self, alpn: &[&[u8]], limit: Duration) -> io::Result<Stream> {
        let Identity { address, tls_name, service, .. } = &self.identity;
        if self.is_mesh_proxy() {
            return timeout(limit, self.connector.connect_in_mesh(address, service, alpn)).await?;
        }
        timeout(limit, self.connector.connect(address, tls_name.as_deref(), alpn)).await?
    }

    /// Makes later requests open new connections. Open requests continue.
    pub fn close_pooled(&self) {
        self.generation.fetch_add(1, Relaxed);
        self.close_older_than(Duration::ZERO);
    }

    fn close_older_than(&self, idle_time: Duration) {
        for pools in &self.pools {
            pools.http1.close_older_than(idle_time);
            pools.http2.close_older_than(idle_time);
        }
    }

    /// The pools of the calling thread.
    pub(super) fn pools(&self) -> &Pools {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static NUMBER: usize = THREADS.fetch_add(1, Relaxed));
        &self.pools[NUMBER.with(|number| number % self.pools.len())]
    }
}

impl backend::Endpoint for Endpoint {
    fn id(&self) -> u64 {
        self.id
    }

    fn load(&self) -> u32 {
        self.open_requests.load(Relaxed)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "instance {:?} at {}",
            self.identity.instance,
            self.identity.address.escape_debug()
        )
    }
}

impl OpenRequest {
    pub fn new(endpoint: Arc<Endpoint>) -> Self {
        endpoint.open_requests.fetch_add(1, Relaxed);
        OpenRequest(endpoint)
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.0
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.open_requests.fetch_sub(1, Relaxed);
    }
}

const MAX_IDLE_TIME: Duration = Duration::from_secs(30);

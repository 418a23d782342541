//! The channel: the instances of a service as the registry has them, and its word to drains.
//!
//! An instance is chosen, and its call counted, under the lock under which a drain asks whether it is in use.
//! So no call begins at an instance that was let go.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use fastrand::Rng;
use hyper::{HeaderMap, Request, Response};
use synod_base::Revision;
use synod_client::Kv;
use synod_registry::{Listed, Registry, RegistryError, Routes, Service, View};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use crate::balancer::Balancer;
use crate::budget::Budget;
use crate::endpoint::{Endpoint, Open};
use crate::lock;
use crate::options::{Balance, ChannelOptions};

/// Calls to the instances of one service, for any client that tonic has generated. Cheap to clone. While the
/// registry has no answer it goes on with the instances that it knows.
#[derive(Clone, Debug)]
pub struct Channel(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    service: String,
    options: ChannelOptions,
    view: View,
    table: SharedTable,
    began: Instant,
    router: JoinHandle<()>,
    /// Dropped, it ends the router.
    stop: oneshot::Sender<()>,
}

#[derive(Clone, Debug, Default)]
struct SharedTable(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    index: Revision,
    /// Those that take calls, in the balancer's order.
    instances: Vec<(Arc<Listed>, Arc<Endpoint>)>,
    /// Those that no longer do, and had some open.
    retired: Vec<(Arc<Listed>, Arc<Endpoint>)>,
    balancer: Balancer,
    budget: Budget,
    random: Rng,
}

impl Channel {
    /// To the service of this name, which need not have instances yet.
    pub async fn open<K: Kv>(
        registry: &Registry<K>,
        service: &str,
        options: ChannelOptions,
    ) -> Result<Channel, RegistryError> {
        let router = registry.router(Some(service), &options.name).await?;
        let view = registry.view_of(service).await?;
        let (table, (stop, stopped)) = (SharedTable::default(), oneshot::channel());
        let router = tokio::spawn({
            let (view, table) = (view.clone(), table.clone());
            async move { router.run(&view, &table, async { stopped.await.unwrap_or(()) }).await }
        });
        let (service, began) = (service.to_owned(), Instant::now());
        Ok(Channel(Arc::new(Shared { service, options, view, table, began, router, stop })))
    }

    /// Waits until the service has an instance that takes calls. Without one they fail at once.
    pub async fn has_instances(&self) {
        let Shared { view, service, .. } = &*self.0;
        view.wait_for(|all| all.service(service).taking_calls().next().map(drop)).await;
    }

    /// For the last clone, before a program ends: else drains wait ten seconds for it.
    pub async fn close(self) {
        if let Some(Shared { stop, router, .. }) = Arc::into_inner(self.0) {
            drop(stop);
            drop(router.await);
        }
    }

    pub(crate) fn options(&self) -> &ChannelOptions {
        &self.0.options
    }

    pub(crate) fn try_retry(&self) -> bool {
        lock(&self.0.table.0).budget.try_retry(self.0.began.elapsed())
    }

    /// Begins an attempt; if possible at an instance that has not failed, neither this call nor others.
    pub(crate) fn choose(
        &self,
        headers: &HeaderMap,
        tried: &[Arc<Endpoint>],
    ) -> Result<Open, Status> {
        let Shared { service, options, view, table, .. } = &*self.0;
        let table = &mut *lock(&table.0);
        let now = view.read(|all| all.service(service));
        if now.index != table.index {
            table.follow(&now, options);
        }
        if tried.is_empty() {
            table.budget.on_call();
        }
        let key = match &options.balance {
            Balance::LeastLoad => None,
            Balance::RingHash { header } => headers.get(header).map(|value| value.as_bytes()),
        };
        let Table { instances, balancer, random, .. } = table;
        let mut among = |will_do: &dyn Fn(&Arc<Endpoint>) -> bool| {
            balancer.choose(key, random, |place| {
                let (listed, endpoint) = &instances[place];
                let (open, capacity) = (endpoint.open_calls(), listed.instance.capacity);
                ((capacity == 0 || open < capacity) && will_do(endpoint)).then_some(open)
            })
        };
        let is_new = |endpoint: &Arc<Endpoint>| !tried.iter().any(|one| Arc::ptr_eq(one, endpoint));
        let place = among(&|endpoint| is_new(endpoint) && !endpoint.is_shunned())
            .or_else(|| among(&is_new))
            .or_else(|| among(&|endpoint| !endpoint.is_shunned()))
            .or_else(|| among(&|_| true));
        place.map(|place| instances[place].1.begin()).ok_or_else(|| match instances.len() {
            0 => Status::unavailable(format!("no instance of `{service}` is accepting calls")),
            _ => {
                Status::resource_exhausted(format!("all instances of `{service}` are at capacity"))
            }
        })
    }
}

impl Table {
    fn follow(&mut self, service: &Service, options: &ChannelOptions) {
        // Under another lease it is another process, which the failures of the former one say nothing of.
        let which = |one: &Listed| (one.instance.id.clone(), one.instance.address(), one.lease);
        let known = self.instances.drain(..).chain(self.retired.drain(..));
        let mut known: BTreeMap<_, _> = known.map(|one| (which(&one.0), one)).collect();
        for listed in service.taking_calls() {
            let endpoint = known.remove(&which(listed)).map(|(_, endpoint)| endpoint);
            let endpoint = endpoint.unwrap_or_else(|| Endpoint::new(listed.instance.address()));
            self.instances.push((listed.clone(), endpoint));
        }
        self.retired.extend(known.into_values().filter(|(_, endpoint)| endpoint.open_calls() > 0));
        let instances: Vec<_> = self.instances.iter().map(|(listed, _)| &listed.instance).collect();
        let has_ring = options.balance != Balance::LeastLoad;
        self.balancer = Balancer::new(&instances, options.zone.as_deref(), has_ring);
        self.index = service.index;
    }
}

impl Routes for SharedTable {
    fn uses(&self, listed: &Listed) -> bool {
        let table = lock(&self.0);
        let mut all = table.instances.iter().chain(&table.retired);
        all.any(|(one, endpoint)| {
            endpoint.open_calls() > 0 && one.instance.id == listed.instance.id
        })
    }
}

impl tower::Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Status>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(crate::call::call(self.clone(), request))
    }
}

//! A channel that follows a service's instances in the registry and takes part in drains.
//!
//! Choosing an instance, counting its call and checking whether it is in use all happen under one lock, so
//! no call starts at an instance that has been released.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use fastrand::Rng;
use hyper::{HeaderMap, Request, Response};
use synod_base::{Revision, lock};
use synod_client::Kv;
use synod_registry::{InstanceRecord, Registry, RegistryError, Routes, Service, View};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use crate::balancer::Balancer;
use crate::budget::RetryBudget;
use crate::endpoint::{CallGuard, Endpoint};
use crate::options::{Balance, ChannelOptions};

/// Balances calls over the instances of one service, for any tonic client. Cheap to clone. While the
/// registry is unavailable, it uses the last known instances.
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
    /// Dropping it stops the router.
    stop: oneshot::Sender<()>,
}

#[derive(Clone, Debug, Default)]
struct SharedTable(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    index: Revision,
    /// The routable instances, in the balancer's order.
    instances: Vec<(Arc<InstanceRecord>, Arc<Endpoint>)>,
    /// Instances that had calls in flight when they stopped being routable.
    retired: Vec<(Arc<InstanceRecord>, Arc<Endpoint>)>,
    balancer: Balancer,
    budget: RetryBudget,
    random: Rng,
}

impl Channel {
    /// Opens a channel to `service`, which need not have instances yet.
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

    /// Waits until the service has a routable instance. Without one, calls fail immediately.
    pub async fn has_instances(&self) {
        let Shared { view, service, .. } = &*self.0;
        view.wait_for(|all| all.service(service).routable().next().map(drop)).await;
    }

    /// Deregisters the router if this is the last clone. If a program exits without this, drains wait ten
    /// seconds for it.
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

    /// Starts an attempt. Prefers instances that this call has not tried and that are not ejected.
    pub(crate) fn choose(
        &self,
        headers: &HeaderMap,
        tried: &[Arc<Endpoint>],
    ) -> Result<CallGuard, Status> {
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
        let mut among = |is_eligible: &dyn Fn(&Arc<Endpoint>) -> bool| {
            balancer.choose(key, random, |position| {
                let (record, endpoint) = &instances[position];
                let (open, capacity) = (endpoint.open_calls(), record.instance.capacity);
                ((capacity == 0 || open < capacity) && is_eligible(endpoint)).then_some(open)
            })
        };
        let is_new = |endpoint: &Arc<Endpoint>| !tried.iter().any(|one| Arc::ptr_eq(one, endpoint));
        let position = among(&|endpoint| is_new(endpoint) && !endpoint.is_ejected())
            .or_else(|| among(&is_new))
            .or_else(|| among(&|endpoint| !endpoint.is_ejected()))
            .or_else(|| among(&|_| true));
        position.map(|position| instances[position].1.begin()).ok_or_else(|| {
            match instances.len() {
                0 => Status::unavailable(format!("no instance of `{service}` is accepting calls")),
                _ => Status::resource_exhausted(format!(
                    "all instances of `{service}` are at capacity"
                )),
            }
        })
    }
}

impl Table {
    fn follow(&mut self, service: &Service, options: &ChannelOptions) {
        // A different lease means a different process, which must not inherit an ejection.
        let which =
            |one: &InstanceRecord| (one.instance.id.clone(), one.instance.address(), one.lease);
        let known = self.instances.drain(..).chain(self.retired.drain(..));
        let mut known: BTreeMap<_, _> = known.map(|one| (which(&one.0), one)).collect();
        for record in service.routable() {
            let endpoint = known.remove(&which(record)).map(|(_, endpoint)| endpoint);
            let endpoint = endpoint.unwrap_or_else(|| Endpoint::new(record.instance.address()));
            self.instances.push((record.clone(), endpoint));
        }
        self.retired.extend(known.into_values().filter(|(_, endpoint)| endpoint.open_calls() > 0));
        let instances: Vec<_> = self.instances.iter().map(|(record, _)| &record.instance).collect();
        let has_ring = options.balance != Balance::LeastLoad;
        self.balancer = Balancer::new(&instances, options.zone.as_deref(), has_ring);
        self.index = service.index;
    }
}

impl Routes for SharedTable {
    fn uses(&self, record: &InstanceRecord) -> bool {
        let table = lock(&self.0);
        let mut all = table.instances.iter().chain(&table.retired);
        all.any(|(one, endpoint)| {
            endpoint.open_calls() > 0 && one.instance.id == record.instance.id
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

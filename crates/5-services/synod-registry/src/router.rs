//! Detects when a drain is complete.
//!
//! A router is anything that sends calls to instances or gives their addresses to clients. Each publishes a
//! status under a lease, which lists the draining instances that it has released. A drain is complete when
//! every status lists the instance. A router whose lease has expired is not waited for.
//!
//! The status of a team's mesh proxy counts towards that team's quota, but the drains of all teams wait for
//! it. So such a proxy *withdraws* its status while it has no room to update it, which risks only its
//! own calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::{LeaseId, teams};
use synod_client::background::LoopStatus;
use synod_client::kv::Backend;
use synod_client::session::grant_control_lease;
use synod_client::{Advice, ClientError, Consistency, Embedded, Kv, NodeHandle};
use synod_request::auth::{Access, AuthQuestion, AuthRefusal, Permission};
use synod_request::kv::{DeleteRangeRequest, KeyRange, PutRequest, RangeRequest};
use synod_request::{Identity, RequestError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::catalog::{Catalog, View};
use crate::error::RegistryError;
use crate::instance_record::InstanceRecord;
use crate::registry::Registry;
use crate::{keys, users_call};

/// The routing state that a [`Router`] reports.
pub trait Routes: Send + Sync {
    /// Whether calls to this instance are in flight or may still start. The view already shows it as
    /// draining.
    fn uses(&self, record: &InstanceRecord) -> bool;

    /// Warnings for operators.
    fn complaints(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The status that a router publishes in the store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouterStatus {
    /// Identifies the router in messages.
    pub name: String,
    /// Warnings for operators, for example that clients reject updates.
    pub complaints: Vec<String>,
    /// By the key of each instance, the revision of its record that was acted on.
    released: BTreeMap<String, i64>,
}

/// A registered router, which drains wait for.
#[derive(Debug)]
pub struct Router<K> {
    kv: K,
    /// Followed by the lease: the key of its status.
    prefix: Bytes,
    lease: LeaseId,
    name: String,
    /// The status that is known to be stored.
    published: Option<RouterStatus>,
    renew_at: Instant,
    may_withdraw: bool,
}

impl<K: Kv> Registry<K> {
    /// Registers the caller as a router of one service, or of all. It must read the instances only
    /// afterward.
    pub async fn router(
        &self,
        service: Option<&str>,
        name: &str,
    ) -> Result<Router<K>, RegistryError> {
        self.router_under(keys::router(service.unwrap_or_default(), ""), name, false).await
    }

    /// Registers the mesh proxy of `service` as a router of all services. It needs no right on the statuses
    /// of other routers.
    #[doc(hidden)]
    pub async fn proxy_router(
        &self,
        service: &str,
        name: &str,
    ) -> Result<Router<K>, RegistryError> {
        let may_withdraw = teams::owner(service.as_bytes()).is_some();
        self.router_under(keys::proxy_routers(service).into(), name, may_withdraw).await
    }

    async fn router_under(
        &self,
        prefix: Bytes,
        name: &str,
        may_withdraw: bool,
    ) -> Result<Router<K>, RegistryError> {
        let mut router = Router {
            kv: self.kv.clone(),
            prefix,
            lease: LeaseId::NONE,
            name: name.to_owned(),
            published: None,
            renew_at: Instant::now(),
            may_withdraw,
        };
        let status = RouterStatus { name: name.to_owned(), ..RouterStatus::default() };
        match router.publish(status).await {
            // `Router::run` repeats a write that had no room, and reports its failures.
            Err(error) if !router.must_withdraw(&error) => Err(error.into()),
            _ => Ok(router),
        }
    }

    /// Lists the routers of this service only or, for `None`, the routers of all services (the nodes).
    pub async fn routers(&self, service: Option<&str>) -> Result<Vec<RouterStatus>, RegistryError> {
        let range = KeyRange::prefix(keys::router(service.unwrap_or_default(), ""));
        let request = RangeRequest { range, ..RangeRequest::default() };
        let (_, found) = self.kv.range(request, Consistency::Linearizable).await?;
        Ok(found
            .kvs
            .iter()
            .filter_map(|status| serde_json::from_slice(&status.value).ok())
            .collect())
    }

    /// Waits until nobody routes to an instance that is being [drained](Registry::drain).
    pub async fn drained(
        &self,
        service: &str,
        id: &str,
        max_wait: Duration,
    ) -> Result<(), RegistryError> {
        let (began, mut backoff) = (Instant::now(), POLL_INTERVAL);
        loop {
            let error = match self.users_of(service, id).await {
                Ok(routers) if routers.is_empty() => return Ok(()),
                Ok(routers) => RegistryError::StillInUse { id: id.to_owned(), routers },
                Err(RegistryError::Client(error)) if error.advice() != Advice::Fix => error.into(),
                Err(error) => return Err(error),
            };
            if began.elapsed() >= max_wait {
                return Err(error);
            }
            sleep(backoff).await;
            backoff = (backoff + POLL_INTERVAL).min(RETRY_DELAY);
        }
    }

    /// The routers that have not yet released a draining instance. One entry stands for all whose status the
    /// user may not read.
    pub async fn users_of(&self, service: &str, id: &str) -> Result<Vec<String>, RegistryError> {
        if let Some(Backend::Remote(remote)) = self.kv.backend()
            && let Some(routers) = Box::pin(users_call::ask(remote, service, id)).await?
        {
            return Ok(routers);
        }
        self.read_users(service, id).await
    }

    pub(crate) async fn read_users(
        &self,
        service: &str,
        id: &str,
    ) -> Result<Vec<String>, RegistryError> {
        // These two reads check the user's rights on the service.
        let record = self.registered(service, id).await?;
        if record.draining.is_none() {
            return Err(RegistryError::NotDraining { id: id.to_owned() });
        }
        let of_service = self.routers(Some(service)).await?;
        let (key, revision) = release_of(&record);
        let uses = |status: &RouterStatus| {
            status.released.get(&key).is_none_or(|released| *released < revision)
        };
        let of_all = KeyRange::prefix(keys::router("", ""));
        let mut statuses = match self.kv.backend() {
            Some(Backend::Node(user)) if !may_read(user, of_all.clone()).await? => {
                Box::pin(redacted_statuses(user, of_all, &uses)).await?
            }
            _ => self.routers(None).await?,
        };
        statuses.extend(of_service);
        Ok(statuses.into_iter().filter(uses).map(|status| status.name).collect())
    }
}

/// Reads the wanted statuses with the node's rights. Those that `user` may not read become one, which has
/// released nothing. The read is local, so it must follow the read of the instance on the same node.
async fn redacted_statuses(
    user: &NodeHandle,
    range: KeyRange,
    is_wanted: impl Fn(&RouterStatus) -> bool,
) -> Result<Vec<RouterStatus>, ClientError> {
    let node = Embedded::new(user.on_behalf_of(Identity::Node));
    let request = RangeRequest { range, ..RangeRequest::default() };
    let (_, found) = node.range(request, Consistency::Serializable).await?;
    let (mut statuses, mut hidden) = (Vec::new(), None);
    for stored in found.kvs {
        let status = serde_json::from_slice::<RouterStatus>(&stored.value).ok();
        let Some(status) = status.filter(&is_wanted) else { continue };
        if may_read(user, KeyRange::one(stored.key)).await? {
            statuses.push(status);
        } else {
            hidden = Some(RouterStatus { name: HIDDEN_ROUTERS.into(), ..RouterStatus::default() });
        }
    }
    statuses.extend(hidden);
    Ok(statuses)
}

async fn may_read(user: &NodeHandle, range: KeyRange) -> Result<bool, ClientError> {
    let needs = AuthQuestion::IsPermitted(Permission { access: Access::Read, range });
    match user.authorize(needs).await {
        Ok(()) => Ok(true),
        Err(RequestError::Forbidden(AuthRefusal::PermissionDenied)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

impl<K: Kv> Router<K> {
    /// Keeps the published status up to date until `stop` completes, then removes it.
    pub async fn run(mut self, view: &View, routes: &impl Routes, stop: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = stop => {}
            () = self.follow(view, routes) => {}
        }
        // If this fails, the lease expires.
        drop(timeout(STORE_TIMEOUT, self.kv.lease_revoke(self.lease)).await);
    }

    async fn follow(&mut self, view: &View, routes: &impl Routes) {
        let attempts = LoopStatus::new("drains");
        loop {
            let draining: Vec<Arc<InstanceRecord>> =
                view.read(|all| all.draining().cloned().collect());
            let free = draining.iter().filter(|record| !routes.uses(record));
            let released: BTreeMap<_, _> = free.map(|record| release_of(record)).collect();
            let is_waited_for = released.len() < draining.len();
            let status =
                RouterStatus { name: self.name.clone(), complaints: routes.complaints(), released };
            let published = timeout(STORE_TIMEOUT, self.publish_or_withdraw(status)).await;
            if attempts.record(published.unwrap_or(Err(RequestError::TimedOut.into()))).is_none() {
                sleep(RETRY_DELAY).await;
                continue;
            }
            sleep(POLL_INTERVAL).await;
            if !is_waited_for {
                let differs = |all: &Catalog| {
                    all.draining()
                        .map(Arc::as_ptr)
                        .ne(draining.iter().map(Arc::as_ptr))
                        .then_some(())
                };
                let _either_way = timeout_at(self.renew_at, view.wait_for(differs)).await;
            }
        }
    }

    async fn publish_or_withdraw(&mut self, status: RouterStatus) -> Result<(), ClientError> {
        let published = self.publish(status).await;
        if published.as_ref().is_err_and(|error| self.must_withdraw(error))
            && self.kv.get(self.key()).await?.1.is_some()
        {
            let range = KeyRange::one(self.key());
            self.kv.delete(DeleteRangeRequest { range, ..Default::default() }).await?;
        }
        published
    }

    fn must_withdraw(&self, error: &ClientError) -> bool {
        self.may_withdraw && matches!(error, ClientError::Request(RequestError::DiskFull))
    }

    async fn publish(&mut self, status: RouterStatus) -> Result<(), ClientError> {
        let now = Instant::now();
        if now >= self.renew_at {
            if self.lease == LeaseId::NONE || self.kv.lease_keep_alive(self.lease).await?.1 <= 0 {
                self.lease = grant_control_lease(&self.kv, LEASE_SECONDS).await?.id;
                self.published = None;
            } else if self.kv.get(self.key()).await?.1.map(|found| found.value)
                != Some(encode(&status))
            {
                // A write that timed out may have been applied after a newer one.
                self.published = None;
            }
            self.renew_at = now + RENEWAL_INTERVAL;
        }
        if self.published.as_ref() != Some(&status) {
            self.published = None;
            let (key, value) = (self.key(), encode(&status));
            self.kv.put(PutRequest { key, value, lease: self.lease, ..Default::default() }).await?;
            self.published = Some(status);
        }
        Ok(())
    }

    fn key(&self) -> Bytes {
        [&self.prefix[..], self.lease.to_string().as_bytes()].concat().into()
    }
}

fn encode(status: &RouterStatus) -> Bytes {
    serde_json::to_vec(status).expect("notes have names for keys").into()
}

fn release_of(record: &InstanceRecord) -> (String, i64) {
    (keys::path(&record.instance.service, &record.instance.id), record.modified.0)
}

const HIDDEN_ROUTERS: &str = "a node, gateway or mesh proxy that the operator can see";
const LEASE_SECONDS: i64 = 10;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// While a drain is in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const RETRY_DELAY: Duration = Duration::from_millis(200);

//! How a drain knows that it is over. Whoever sends calls to instances, or tells others where to, is a
//! router: it has a note in the store, under a lease, with the draining instances that it has let go. A drain
//! is over when all notes say so. A router that was cut off for the time of its lease is not waited for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::LeaseId;
use synod_client::{Advice, ClientError, Consistency, Kv};
use synod_request::kv::{KeyRange, PutRequest, RangeRequest};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::catalog::{Catalog, View};
use crate::error::RegistryError;
use crate::keys;
use crate::listed::Listed;
use crate::registry::Registry;

/// What a router knows of itself.
pub trait Routes: Send + Sync {
    /// Whether calls may still go to this instance, or are open there. The view shows it as draining by now.
    fn uses(&self, listed: &Listed) -> bool;

    /// What an operator should know.
    fn complaints(&self) -> Vec<String> {
        Vec::new()
    }
}

/// What a router says in the store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouterNote {
    /// What it calls itself.
    pub name: String,
    /// What an operator should know: that clients reject what they are told, say.
    pub complaints: Vec<String>,
    /// By the key of each instance, the revision of its record that was acted on.
    released: BTreeMap<String, i64>,
}

/// Somebody that drains wait for.
#[derive(Debug)]
pub struct Router<K> {
    kv: K,
    service: String,
    lease: LeaseId,
    name: String,
    /// What surely stands in the store.
    noted: Option<RouterNote>,
    renew_at: Instant,
}

impl<K: Kv> Registry<K> {
    /// Makes drains of this service, or of all, wait for the caller. It reads the instances only afterwards.
    pub async fn router(
        &self,
        service: Option<&str>,
        name: &str,
    ) -> Result<Router<K>, RegistryError> {
        let mut router = Router {
            kv: self.kv.clone(),
            service: service.unwrap_or_default().to_owned(),
            lease: LeaseId::NONE,
            name: name.to_owned(),
            noted: None,
            renew_at: Instant::now(),
        };
        router.say(RouterNote { name: name.to_owned(), ..RouterNote::default() }).await?;
        Ok(router)
    }

    /// Those that route to this service alone; or to all, which are the nodes.
    pub async fn routers(&self, service: Option<&str>) -> Result<Vec<RouterNote>, RegistryError> {
        let range = KeyRange::prefix(keys::router(service.unwrap_or_default(), ""));
        let request = RangeRequest { range, ..RangeRequest::default() };
        let (_, found) = self.kv.range(request, Consistency::Linearizable).await?;
        Ok(found.kvs.iter().filter_map(|note| serde_json::from_slice(&note.value).ok()).collect())
    }

    /// Waits until nobody routes to an instance that is being [drained](Registry::drain).
    pub async fn drained(
        &self,
        service: &str,
        id: &str,
        patience: Duration,
    ) -> Result<(), RegistryError> {
        let (began, mut pause) = (Instant::now(), LOOK);
        loop {
            let error = match self.users_of(service, id).await {
                Ok(routers) if routers.is_empty() => return Ok(()),
                Ok(routers) => RegistryError::StillInUse { id: id.to_owned(), routers },
                Err(RegistryError::Client(error)) if error.advice() != Advice::Fix => error.into(),
                Err(error) => return Err(error),
            };
            if began.elapsed() >= patience {
                return Err(error);
            }
            sleep(pause).await;
            pause = (pause + LOOK).min(PAUSE);
        }
    }

    /// The routers that have not let a draining instance go.
    pub async fn users_of(&self, service: &str, id: &str) -> Result<Vec<String>, RegistryError> {
        let listed = self.registered(service, id).await?;
        if listed.draining.is_none() {
            return Err(RegistryError::NotDraining { id: id.to_owned() });
        }
        let mut notes = self.routers(None).await?;
        notes.extend(self.routers(Some(service)).await?);
        let (key, revision) = release_of(&listed);
        notes.retain(|note| note.released.get(&key).is_none_or(|released| *released < revision));
        Ok(notes.into_iter().map(|note| note.name).collect())
    }
}

impl<K: Kv> Router<K> {
    /// Keeps its note true until `stop`, then takes it away.
    pub async fn run(mut self, view: &View, routes: &impl Routes, stop: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = stop => {}
            () = self.follow(view, routes) => {}
        }
        // It ends by itself otherwise.
        drop(timeout(PATIENCE, self.kv.lease_revoke(self.lease)).await);
    }

    async fn follow(&mut self, view: &View, routes: &impl Routes) {
        loop {
            let draining: Vec<Arc<Listed>> = view.read(|all| all.draining().cloned().collect());
            let free = draining.iter().filter(|listed| !routes.uses(listed));
            let released: BTreeMap<_, _> = free.map(|listed| release_of(listed)).collect();
            let is_waited_for = released.len() < draining.len();
            let note =
                RouterNote { name: self.name.clone(), complaints: routes.complaints(), released };
            if !matches!(timeout(PATIENCE, self.say(note)).await, Ok(Ok(()))) {
                sleep(PAUSE).await;
                continue;
            }
            sleep(LOOK).await;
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

    async fn say(&mut self, note: RouterNote) -> Result<(), ClientError> {
        let now = Instant::now();
        if now >= self.renew_at {
            if self.lease == LeaseId::NONE || self.kv.lease_keep_alive(self.lease).await?.1 <= 0 {
                self.lease = self.kv.lease_grant(LeaseId::NONE, LEASE_SECONDS).await?.1.id;
                self.noted = None;
            } else if self.kv.get(self.key()).await?.1.map(|found| found.value) != Some(text(&note))
            {
                // A write that was given up may have come later than the one after it.
                self.noted = None;
            }
            self.renew_at = now + RENEWAL;
        }
        if self.noted.as_ref() != Some(&note) {
            self.noted = None;
            let (key, value) = (self.key(), text(&note));
            self.kv.put(PutRequest { key, value, lease: self.lease, ..Default::default() }).await?;
            self.noted = Some(note);
        }
        Ok(())
    }

    fn key(&self) -> Bytes {
        keys::router(&self.service, &self.lease.to_string())
    }
}

fn text(note: &RouterNote) -> Bytes {
    serde_json::to_vec(note).expect("notes have names for keys").into()
}

fn release_of(listed: &Listed) -> (String, i64) {
    (keys::path(&listed.instance.service, &listed.instance.id), listed.modified.0)
}

const LEASE_SECONDS: i64 = 10;
const RENEWAL: Duration = Duration::from_secs(3);
/// For the store.
const PATIENCE: Duration = Duration::from_secs(2);
/// While a drain waits.
const LOOK: Duration = Duration::from_millis(10);
const PAUSE: Duration = Duration::from_millis(200);

//! Changing the registry. Every change reads a record and writes it if it is still the same; what changes
//! nothing is not written. So each may be repeated when its answer was lost.

use std::mem::discriminant;

use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_request::kv::Change;

use crate::catalog::View;
use crate::check::{Check, Probe, Status, Verdict, shortened};
use crate::error::{RegistryError, demand};
use crate::instance::{Instance, validate_name};
use crate::keys;
use crate::listed::Listed;

/// The services of a store.
#[derive(Clone, Debug)]
pub struct Registry<K> {
    pub(crate) kv: K,
}

impl<K: Kv> Registry<K> {
    /// Of this store.
    pub fn new(kv: &K) -> Self {
        Registry { kv: kv.clone() }
    }

    /// Follows all services.
    pub async fn view(&self) -> Result<View, RegistryError> {
        Ok(View::open(&self.kv, keys::all()).await?)
    }

    /// Follows one.
    pub async fn view_of(&self, service: &str) -> Result<View, RegistryError> {
        validate_name("a service", service)?;
        Ok(View::open(&self.kv, keys::of_service(service)).await?)
    }

    /// Registers an instance that stays until it is deregistered. If it is there, a drain goes on, and what
    /// its checks have found holds as far as their ids and kinds are the same.
    pub async fn register(&self, instance: &Instance) -> Result<(), RegistryError> {
        self.register_under(instance, LeaseId::NONE, None).await
    }

    /// Under another lease than before it is another process: nothing of the former one holds.
    pub(crate) async fn register_under(
        &self,
        instance: &Instance,
        lease: LeaseId,
        draining: Option<&str>,
    ) -> Result<(), RegistryError> {
        instance.validate()?;
        let Instance { service, id, .. } = instance;
        for _ in 0..MOST_TRIES {
            let (seen, before) = self.read(service, id).await?;
            let is_announced = before.as_ref().is_some_and(|before| before.lease != LeaseId::NONE);
            demand(lease != LeaseId::NONE || !is_announced, || {
                format!(
                    "instance `{id}` is registered by a process that holds a lease; stop that \
                     process or use a different ID"
                )
            })?;
            let before = match before.filter(|before| before.lease == lease) {
                Some(before) if before.instance == *instance => return Ok(()),
                Some(before) => before,
                None => Listed { lease, draining: draining.map(shortened), ..Listed::default() },
            };
            if self.replace(seen, before, instance).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.clone() })
    }

    /// Changes an instance as it is now. Its lease, a drain, and what checks of the same id and kind have
    /// found stay. If it is not there, `absent` is changed and registered.
    pub async fn amend(
        &self,
        service: &str,
        id: &str,
        absent: Option<&Instance>,
        amend: impl Fn(&mut Instance),
    ) -> Result<(), RegistryError> {
        for _ in 0..MOST_TRIES {
            let (seen, before) = self.read(service, id).await?;
            let known = before.as_ref().map(|before| &before.instance);
            let unknown = || RegistryError::UnknownInstance { id: id.to_owned() };
            let mut now = known.or(absent).ok_or_else(unknown)?.clone();
            amend(&mut now);
            now.validate()?;
            let is_itself = now.service == service && now.id == id;
            demand(is_itself, || {
                "the service name and ID of an instance cannot be changed".into()
            })?;
            if known == Some(&now) || self.replace(seen, before.unwrap_or_default(), &now).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }

    /// Puts an instance into a record that was last written at this revision; false if somebody was faster.
    async fn replace(
        &self,
        seen: Revision,
        before: Listed,
        instance: &Instance,
    ) -> Result<bool, RegistryError> {
        let is_same = |check: &&Check| goes_on(check, &before.instance.checks);
        let (kept, new): (Vec<_>, Vec<_>) = instance.checks.iter().partition(is_same);
        let mut now = Listed { instance: instance.clone(), ..before };
        now.verdicts.retain(|id, _| kept.iter().any(|check| check.id == *id));
        let mut change = written(seen, &now);
        for check in new {
            let Probe::Ttl { seconds } = check.probe else { continue };
            let pulse = keys::pulse(&instance.service, &instance.id, &check.id);
            change = match check.initial {
                Status::Critical => change.delete(pulse),
                _ => change.put_leased(pulse, seconds.to_string(), self.grant(seconds).await?),
            };
        }
        self.make(change).await
    }

    /// Removes an instance at once; false if it was not there.
    pub async fn deregister(&self, service: &str, id: &str) -> Result<bool, RegistryError> {
        let key = keys::instance(service, id);
        let is_absent = Change::new().if_created_at(key.clone(), Revision(0));
        let removal = Change::new().delete(key).delete_prefix(keys::pulse(service, id, ""));
        let mut request = is_absent.into_txn();
        request.failure = removal.into_txn().success;
        Ok(!self.kv.txn(request).await?.1.succeeded)
    }

    /// From now on the instance is to get no new calls.
    pub async fn drain(&self, service: &str, id: &str, reason: &str) -> Result<(), RegistryError> {
        self.update(service, id, |listed| listed.draining = Some(shortened(reason))).await
    }

    /// Ends a drain. The instance may have been restarted, so what probes had found no longer holds.
    pub async fn resume(&self, service: &str, id: &str) -> Result<(), RegistryError> {
        let end = |listed: &mut Listed| {
            if listed.draining.take().is_some() {
                for check in listed.instance.checks.iter().filter(|one| !one.probe.is_reported()) {
                    listed.verdicts.remove(&check.id);
                }
            }
        };
        self.update(service, id, end).await
    }

    /// Says how a check is that nobody probes. The same verdict again only renews a lease: it is not logged.
    pub async fn report(
        &self,
        service: &str,
        id: &str,
        check: &str,
        verdict: &Verdict,
    ) -> Result<(), RegistryError> {
        let verdict = Verdict::new(verdict.status, &verdict.output);
        let pulse = keys::pulse(service, id, check);
        for _ in 0..MOST_TRIES {
            let mut listed = self.registered(service, id).await?;
            let found = listed.instance.checks.iter().find(|one| one.id == check);
            let new_lease = match found.map(|check| &check.probe) {
                Some(Probe::Told) => None,
                Some(Probe::Ttl { seconds }) if self.renew(&pulse, *seconds).await? => None,
                Some(Probe::Ttl { seconds }) => {
                    Some((self.grant(*seconds).await?, seconds.to_string()))
                }
                _ => return Err(RegistryError::UnknownCheck { id: check.to_owned() }),
            };
            let before = listed.verdicts.insert(check.to_owned(), verdict.clone());
            let change = || written(listed.modified, &listed);
            let change = match new_lease {
                Some((lease, ttl)) => change().put_leased(pulse.clone(), ttl, lease),
                None if before.as_ref() == Some(&verdict) => return Ok(()),
                None => change(),
            };
            if self.make(change).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }

    /// False if the pulse has stopped, or was made for another time to live: its value says for which.
    async fn renew(&self, pulse: &bytes::Bytes, seconds: i64) -> Result<bool, RegistryError> {
        let Some(found) = self.kv.get(pulse.clone()).await?.1 else { return Ok(false) };
        Ok(found.value == seconds.to_string() && self.kv.lease_keep_alive(found.lease).await?.1 > 0)
    }

    pub(crate) async fn update(
        &self,
        service: &str,
        id: &str,
        change: impl Fn(&mut Listed),
    ) -> Result<(), RegistryError> {
        for _ in 0..MOST_TRIES {
            let before = self.registered(service, id).await?;
            let mut now = before.clone();
            change(&mut now);
            if now == before || self.make(written(before.modified, &now)).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }

    /// Its record, which knows nothing of pulses.
    pub(crate) async fn registered(
        &self,
        service: &str,
        id: &str,
    ) -> Result<Listed, RegistryError> {
        let (_, listed) = self.read(service, id).await?;
        listed.ok_or_else(|| RegistryError::UnknownInstance { id: id.to_owned() })
    }

    /// When its key was written, and what it says: something else may stand there.
    async fn read(
        &self,
        service: &str,
        id: &str,
    ) -> Result<(Revision, Option<Listed>), RegistryError> {
        let (_, found) = self.kv.get(keys::instance(service, id)).await?;
        Ok(found.map(|found| (found.mod_revision, Listed::read(&found))).unwrap_or_default())
    }

    pub(crate) async fn grant(&self, seconds: i64) -> Result<LeaseId, RegistryError> {
        Ok(self.kv.lease_grant(LeaseId::NONE, seconds).await?.1.id)
    }

    /// False if somebody was faster.
    pub(crate) async fn make(&self, change: Change) -> Result<bool, RegistryError> {
        Ok(self.kv.txn(change.into_txn()).await?.1.succeeded)
    }
}

/// Whether it takes over the state of one of these.
fn goes_on(check: &Check, former: &[Check]) -> bool {
    let kind = discriminant(&check.probe);
    former.iter().any(|old| old.id == check.id && discriminant(&old.probe) == kind)
}

/// Writes a record that was last written at this revision.
fn written(seen: Revision, listed: &Listed) -> Change {
    let key = keys::instance(&listed.instance.service, &listed.instance.id);
    let record = serde_json::to_vec(listed).expect("records have names for keys");
    Change::new().if_unchanged(key.clone(), seen).put_leased(key, record, listed.lease)
}

/// One of those who change a record at a time wins each round.
const MOST_TRIES: u32 = 100;

//! Writes to the registry. Each update is a compare-and-swap on one record, and is skipped if it changes
//! nothing, so it is safe to retry after a lost response.

use std::mem::discriminant;

use synod_base::{LeaseId, Revision};
use synod_client::Kv;
use synod_client::session::grant_control_lease;
use synod_request::kv::Change;

use crate::catalog::View;
use crate::check::{Check, CheckResult, Probe, Status, truncated};
use crate::error::{RegistryError, ensure};
use crate::instance::{Instance, validate_name};
use crate::instance_record::InstanceRecord;
use crate::keys;

/// A client for the service registry in a key-value store.
#[derive(Clone, Debug)]
pub struct Registry<K> {
    pub(crate) kv: K,
}

impl<K: Kv> Registry<K> {
    /// Creates a client that uses `kv`.
    pub fn new(kv: &K) -> Self {
        Registry { kv: kv.clone() }
    }

    /// Opens a live view of all services.
    pub async fn view(&self) -> Result<View, RegistryError> {
        Ok(View::open(&self.kv, keys::all()).await?)
    }

    /// Opens a live view of one service.
    pub async fn view_of(&self, service: &str) -> Result<View, RegistryError> {
        validate_name("a service", service)?;
        Ok(View::open(&self.kv, keys::of_service(service)).await?)
    }

    /// Registers an instance until it is deregistered. An existing instance keeps its drain state, and the
    /// results of checks whose ID and kind are unchanged.
    pub async fn register(&self, instance: &Instance) -> Result<(), RegistryError> {
        self.register_with_lease(instance, LeaseId::NONE, None).await
    }

    /// A different lease means a different process, which inherits no state.
    #[doc(hidden)]
    pub async fn register_with_lease(
        &self,
        instance: &Instance,
        lease: LeaseId,
        draining: Option<&str>,
    ) -> Result<(), RegistryError> {
        instance.validate()?;
        let Instance { service, id, .. } = instance;
        for _ in 0..MAX_ATTEMPTS {
            let (seen, before) = self.read(service, id).await?;
            let is_announced = before.as_ref().is_some_and(|before| before.lease != LeaseId::NONE);
            ensure(lease != LeaseId::NONE || !is_announced, || {
                format!(
                    "instance `{id}` is registered by a process that holds a lease; stop that \
                     process or use a different ID"
                )
            })?;
            let before = match before.filter(|before| before.lease == lease) {
                Some(before) if before.instance == *instance => return Ok(()),
                Some(before) => before,
                None => InstanceRecord {
                    lease,
                    draining: draining.map(truncated),
                    ..InstanceRecord::default()
                },
            };
            if self.replace(seen, before, instance).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.clone() })
    }

    /// Modifies an instance's definition. It keeps its lease, its drain state, and the results of checks
    /// whose ID and kind are unchanged. If it does not exist, `absent` is modified and registered instead.
    pub async fn amend(
        &self,
        service: &str,
        id: &str,
        absent: Option<&Instance>,
        amend: impl Fn(&mut Instance),
    ) -> Result<(), RegistryError> {
        for _ in 0..MAX_ATTEMPTS {
            let (seen, before) = self.read(service, id).await?;
            let known = before.as_ref().map(|before| &before.instance);
            let unknown = || RegistryError::UnknownInstance { id: id.to_owned() };
            let mut now = known.or(absent).ok_or_else(unknown)?.clone();
            amend(&mut now);
            now.validate()?;
            let is_itself = now.service == service && now.id == id;
            ensure(is_itself, || {
                "the service name and ID of an instance cannot be changed".into()
            })?;
            if known == Some(&now) || self.replace(seen, before.unwrap_or_default(), &now).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }

    /// Writes the instance if the record's mod revision is still `seen`. Returns false on a conflict.
    async fn replace(
        &self,
        seen: Revision,
        before: InstanceRecord,
        instance: &Instance,
    ) -> Result<bool, RegistryError> {
        let is_same = |check: &&Check| keeps_state(check, &before.instance.checks);
        let (kept, new): (Vec<_>, Vec<_>) = instance.checks.iter().partition(is_same);
        let mut now = InstanceRecord { instance: instance.clone(), ..before };
        now.results.retain(|id, _| kept.iter().any(|check| check.id == *id));
        let mut change = put_record(seen, &now);
        for check in new {
            let Probe::Ttl { seconds } = check.probe else { continue };
            let heartbeat = keys::heartbeat(&instance.service, &instance.id, &check.id);
            change = match check.initial {
                Status::Critical => change.delete(heartbeat),
                _ => change.put_leased(heartbeat, seconds.to_string(), self.grant(seconds).await?),
            };
        }
        self.commit(change).await
    }

    /// Removes an instance at once; false if it was not there.
    pub async fn deregister(&self, service: &str, id: &str) -> Result<bool, RegistryError> {
        let key = keys::instance(service, id);
        let is_absent = Change::new().if_created_at(key.clone(), Revision(0));
        let removal = Change::new().delete(key).delete_prefix(keys::heartbeat(service, id, ""));
        let mut request = is_absent.into_txn();
        request.failure = removal.into_txn().success;
        Ok(!self.kv.txn(request).await?.1.succeeded)
    }

    /// Starts a drain: routers stop sending new calls to the instance.
    pub async fn drain(&self, service: &str, id: &str, reason: &str) -> Result<(), RegistryError> {
        self.update(service, id, |record| record.draining = Some(truncated(reason))).await
    }

    /// Drains an instance unless another process has taken its ID. Returns whether `lease` holds it.
    #[doc(hidden)]
    pub async fn drain_own(
        &self,
        service: &str,
        id: &str,
        lease: LeaseId,
        reason: &str,
    ) -> Result<bool, RegistryError> {
        let mark = |record: &mut InstanceRecord| {
            if record.lease == lease {
                record.draining.get_or_insert_with(|| truncated(reason));
            }
        };
        self.update(service, id, mark).await?;
        Ok(self.registered(service, id).await?.lease == lease)
    }

    /// Ends a drain. Probe results are discarded, because the instance may have been restarted.
    pub async fn resume(&self, service: &str, id: &str) -> Result<(), RegistryError> {
        let end = |record: &mut InstanceRecord| {
            if record.draining.take().is_some() {
                for check in record.instance.checks.iter().filter(|one| !one.probe.is_reported()) {
                    record.results.remove(&check.id);
                }
            }
        };
        self.update(service, id, end).await
    }

    /// Reports the result of a check that is not probed. An unchanged result only renews a lease, without a
    /// log write.
    pub async fn report(
        &self,
        service: &str,
        id: &str,
        check: &str,
        result: &CheckResult,
    ) -> Result<(), RegistryError> {
        let result = CheckResult::new(result.status, &result.output);
        let heartbeat = keys::heartbeat(service, id, check);
        for _ in 0..MAX_ATTEMPTS {
            let mut record = self.registered(service, id).await?;
            let found = record.instance.checks.iter().find(|one| one.id == check);
            let new_lease = match found.map(|check| &check.probe) {
                Some(Probe::Told) => None,
                Some(Probe::Ttl { seconds }) if self.renew(&heartbeat, *seconds).await? => None,
                Some(Probe::Ttl { seconds }) => {
                    Some((self.grant(*seconds).await?, seconds.to_string()))
                }
                _ => return Err(RegistryError::UnknownCheck { id: check.to_owned() }),
            };
            let before = record.results.insert(check.to_owned(), result.clone());
            let change = || put_record(record.modified, &record);
            let change = match new_lease {
                Some((lease, ttl)) => change().put_leased(heartbeat.clone(), ttl, lease),
                None if before.as_ref() == Some(&result) => return Ok(()),
                None => change(),
            };
            if self.commit(change).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }

    /// Returns false if the heartbeat has expired, or if its value shows that it has a different TTL.
    async fn renew(&self, heartbeat: &bytes::Bytes, seconds: i64) -> Result<bool, RegistryError> {
        let Some(found) = self.kv.get(heartbeat.clone()).await?.1 else { return Ok(false) };
        Ok(found.value == seconds.to_string() && self.kv.lease_keep_alive(found.lease).await?.1 > 0)
    }

    pub(crate) async fn update(
        &self,
        service: &str,
        id: &str,
        change: impl Fn(&mut InstanceRecord),
    ) -> Result<(), RegistryError> {
        for _ in 0..MAX_ATTEMPTS {
            let before = self.registered(service, id).await?;
            let mut now = before.clone();
            change(&mut now);
            if now == before || self.commit(put_record(before.modified, &now)).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }

    /// Reads the instance's record, without its heartbeats.
    pub(crate) async fn registered(
        &self,
        service: &str,
        id: &str,
    ) -> Result<InstanceRecord, RegistryError> {
        let (_, record) = self.read(service, id).await?;
        record.ok_or_else(|| RegistryError::UnknownInstance { id: id.to_owned() })
    }

    /// Returns the key's mod revision, and its record if that is valid.
    async fn read(
        &self,
        service: &str,
        id: &str,
    ) -> Result<(Revision, Option<InstanceRecord>), RegistryError> {
        let (_, found) = self.kv.get(keys::instance(service, id)).await?;
        Ok(found
            .map(|found| (found.mod_revision, InstanceRecord::read(&found)))
            .unwrap_or_default())
    }

    pub(crate) async fn grant(&self, seconds: i64) -> Result<LeaseId, RegistryError> {
        Ok(grant_control_lease(&self.kv, seconds).await?.id)
    }

    /// Returns false on a conflict.
    pub(crate) async fn commit(&self, change: Change) -> Result<bool, RegistryError> {
        Ok(self.kv.txn(change.into_txn()).await?.1.succeeded)
    }
}

/// Whether `former` has a check with the same ID and kind.
fn keeps_state(check: &Check, former: &[Check]) -> bool {
    let kind = discriminant(&check.probe);
    former.iter().any(|old| old.id == check.id && discriminant(&old.probe) == kind)
}

/// Writes a record if its mod revision is still `seen`.
fn put_record(seen: Revision, record: &InstanceRecord) -> Change {
    let key = keys::instance(&record.instance.service, &record.instance.id);
    let value = serde_json::to_vec(record).expect("records have names for keys");
    Change::new().if_unchanged(key.clone(), seen).put_leased(key, value, record.lease)
}

/// One of the concurrent writers wins each attempt.
const MAX_ATTEMPTS: u32 = 100;

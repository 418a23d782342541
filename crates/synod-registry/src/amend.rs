//! Changing a part of what was said of an instance, while others may change other parts.

use synod_client::Kv;
use synod_request::kv::Change;

use crate::check::{Check, Probe, Status};
use crate::error::{RegistryError, demand};
use crate::instance::Instance;
use crate::keys;
use crate::listed::Listed;
use crate::registry::{Registry, goes_on};

impl<K: Kv> Registry<K> {
    /// Changes an instance as it is now. Its lease, a drain, and what checks of the same id and kind have
    /// found stay. If it is not there, `absent` is changed and registered.
    pub async fn amend(
        &self,
        service: &str,
        id: &str,
        absent: Option<&Instance>,
        amend: impl Fn(&mut Instance),
    ) -> Result<(), RegistryError> {
        let key = keys::instance(service, id);
        for _ in 0..MOST_TRIES {
            let found = self.kv.get(key.clone()).await?.1.unwrap_or_default();
            let before = Listed::read(&found);
            let mut now = match (&before, absent) {
                (Some(before), _) => before.clone(),
                (None, Some(absent)) => Listed { instance: absent.clone(), ..Listed::default() },
                (None, None) => return Err(RegistryError::UnknownInstance { id: id.to_owned() }),
            };
            amend(&mut now.instance);
            now.instance.validate()?;
            let is_itself = now.instance.service == service && now.instance.id == id;
            demand(is_itself, || "an instance keeps its service and its id".into())?;
            if before.as_ref() == Some(&now) {
                return Ok(());
            }
            let former = before.map(|before| before.instance.checks).unwrap_or_default();
            let is_same = |check: &&Check| goes_on(check, &former);
            let (kept, new): (Vec<_>, Vec<_>) = now.instance.checks.iter().partition(is_same);
            now.verdicts.retain(|id, _| kept.iter().any(|check| check.id == *id));
            let mut change = Change::new().if_unchanged(key.clone(), found.mod_revision);
            let record = serde_json::to_vec(&now).expect("records have names for keys");
            change = change.put_leased(key.clone(), record, now.lease);
            for check in new {
                let Probe::Ttl { seconds } = check.probe else { continue };
                let pulse = keys::pulse(service, id, &check.id);
                change = match check.initial {
                    Status::Critical => change.delete(pulse),
                    _ => change.put_leased(pulse, seconds.to_string(), self.grant(seconds).await?),
                };
            }
            if self.make(change).await? {
                return Ok(());
            }
        }
        Err(RegistryError::Contended { id: id.to_owned() })
    }
}

/// One of those who change a record at a time wins each round.
const MOST_TRIES: u32 = 100;

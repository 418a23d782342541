//! Keeps the IDs of TTL checks unique. A heartbeat names only the check, so with a shared ID one instance
//! would keep another alive.
//!
//! A request with a new custom ID holds a lock on it while it checks and writes, since another node may
//! get the same ID. IDs derived from the instance's ID need no lock.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use synod_api::consul::services::{AGENT, CheckLocation, DefinedCheck, NODES, reserving_team};
use synod_api::consul::{ApiError, ConsistencyMode};
use synod_base::{LeaseId, lock, teams};
use synod_client::{Kv, lock};
use synod_registry::{Instance, keys};
use synod_state::auth::Access;

use super::Consul;
use super::call::Call;

impl Consul {
    /// Does what gives these checks to their owner, unless another has one of their ids.
    pub(super) async fn unless_taken(
        &self,
        call: &Call,
        checks: &[DefinedCheck],
        owner: &Instance,
        write: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<(), ApiError> {
        self.check_teams_of_ids(checks, owner)?;
        let mut ids = self.new_ids(checks, owner)?;
        ids.retain(|id| !is_usual(id, owner));
        if ids.is_empty() {
            return write.await;
        }
        owner.validate()?;
        call.may(Access::ReadWrite, keys::of_service(&owner.service)).await?;
        let lease = self.kv.lease_grant(LeaseId::NONE, LOCK_SECONDS).await?.1.id;
        let under_locks = async {
            // In order, so that no two wait for each other.
            for id in ids {
                let name = format!("{LOCKS}{}", URL_SAFE_NO_PAD.encode(id));
                let held = lock::lock(&self.kv, name.as_bytes(), lease).await;
                held.map_err(|why| {
                    ApiError::new(500, format!("Cannot reserve check ID {id:?}: {why}"))
                })?;
            }
            self.catch_up_services(ConsistencyMode::Consistent).await?;
            self.new_ids(checks, owner)?;
            write.await
        };
        let done = under_locks.await;
        // Otherwise it runs out.
        drop(self.kv.lease_revoke(lease).await);
        done
    }

    /// An ID with a team's prefix is reserved for that team's services.
    pub(super) fn check_teams_of_ids(
        &self,
        checks: &[DefinedCheck],
        owner: &Instance,
    ) -> Result<(), ApiError> {
        let instance_id = (owner.service != NODES).then_some(&owner.id);
        for id in checks.iter().map(|defined| &defined.check.id).chain(instance_id) {
            if let Some(team) = reserving_team(id, &owner.service, &|name| self.is_team(name)) {
                let why = format!("Permission denied: the ID {id:?} is reserved for team {team}");
                return Err(ApiError::new(403, why));
            }
        }
        Ok(())
    }

    pub(super) fn is_team(&self, name: &str) -> bool {
        self.users.borrow().roles.contains_key(&teams::role(name))
    }

    pub(super) fn find_check(&self, node: &str, id: &str) -> Option<CheckLocation> {
        let is_team = |name: &str| self.is_team(name);
        self.directory.services.read(|all| lock(&self.checks).find(all, node, id, &is_team))
    }

    /// Those that nobody has yet. Refuses one that another has.
    fn new_ids<'a>(
        &self,
        checks: &'a [DefinedCheck],
        owner: &Instance,
    ) -> Result<BTreeSet<&'a str>, ApiError> {
        let mut new = BTreeSet::new();
        for defined in checks.iter().filter(|one| one.check.probe.is_reported()) {
            let id = defined.check.id.as_str();
            let found = self.find_check(AGENT, id);
            if found.as_ref().is_some_and(|twin| twin.id != owner.id) {
                let why =
                    "the whole cluster acts as one agent, so give each instance a unique check ID";
                return Err(ApiError::new(
                    409,
                    format!("Check ID {id:?} is already in use; {why}"),
                ));
            }
            new.extend(found.is_none().then_some(id));
        }
        Ok(new)
    }
}

/// `service:ID` or `service:ID:NUMBER`.
fn is_usual(id: &str, owner: &Instance) -> bool {
    let Some(rest) = id.strip_prefix(&format!("service:{}", owner.id)) else { return false };
    rest.is_empty() || rest.strip_prefix(':').is_some_and(|number| number.parse::<u8>().is_ok())
}

const LOCKS: &str = "synod/check-ids/";
/// A request that is broken off holds up others with its id for so long.
const LOCK_SECONDS: i64 = 30;

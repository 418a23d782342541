//! Who may call whom. Each rule is a key under its callee's prefix, so that a service's owner can be given
//! the right to choose its callers.

use std::collections::BTreeMap;

use synod_base::{Revision, teams};
use synod_client::{ClientError, Consistency, Kv};
use synod_request::kv::{DeleteRangeRequest, KeyRange, KeyValue, PutRequest, RangeRequest};

use crate::keys;

/// Whether a call is allowed, by callee and then by caller. Either may be [`ANY`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rules(BTreeMap<String, BTreeMap<String, bool>>);

/// What the proxies of one service need from the store, at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Policy {
    pub rules: Rules,
    /// Changes when the root is rotated.
    pub root: Option<KeyValue>,
}

impl Rules {
    /// The rule that names both decides, then those that name one, where a denial wins, and then the one
    /// that names neither. Without a rule, the call is denied. The denial of a deleted team counts as one
    /// that names the caller.
    #[must_use]
    pub fn allow(&self, caller: &str, callee: &str) -> bool {
        let rule = |caller: &str, callee: &str| self.0.get(callee)?.get(caller).copied();
        let of_team = || rule(&team_pattern(caller)?, ANY);
        rule(caller, callee)
            .or_else(|| {
                [rule(ANY, callee), rule(caller, ANY), of_team()].into_iter().flatten().min()
            })
            .or_else(|| rule(ANY, ANY))
            .unwrap_or(false)
    }

    /// Each rule's caller, its callee, and whether it allows the call.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, bool)> {
        self.0.iter().flat_map(|(callee, callers)| {
            callers.iter().map(|(caller, allows)| (caller.as_str(), callee.as_str(), *allows))
        })
    }

    /// Reads all rules.
    pub async fn read<K: Kv>(kv: &K) -> Result<Rules, ClientError> {
        Ok(Rules::decode(&keys::list(kv, RULES).await?.1))
    }

    /// Creates or replaces a rule.
    pub async fn set<K: Kv>(
        kv: &K,
        caller: &str,
        callee: &str,
        allows: bool,
    ) -> Result<(), ClientError> {
        let (key, value) = (key(caller, callee).into(), action(allows).into());
        kv.put(PutRequest { key, value, ..PutRequest::default() }).await.map(drop)
    }

    /// Deletes a rule, and returns whether it existed.
    pub async fn delete<K: Kv>(kv: &K, caller: &str, callee: &str) -> Result<bool, ClientError> {
        let range = KeyRange::one(key(caller, callee));
        Ok(kv.delete(DeleteRangeRequest { range, ..Default::default() }).await?.1.deleted > 0)
    }

    /// An unknown value denies.
    fn decode(keys: &[KeyValue]) -> Rules {
        let mut rules = Rules::default();
        for found in keys {
            if let Some((callee, caller)) = names_in(&found.key) {
                rules.insert(caller, callee, found.value == action(true));
            }
        }
        rules
    }

    pub(crate) fn insert(&mut self, caller: &str, callee: &str, allows: bool) {
        self.0.entry(callee.into()).or_default().insert(caller.into(), allows);
    }
}

impl Policy {
    /// Reads the policy of a service, with every change that was acknowledged before this call.
    pub async fn read<K: Kv>(kv: &K, service: &str) -> Result<(Revision, Policy), ClientError> {
        let (header, root) = kv.get(ROOT_KEY.to_owned()).await?;
        let (revision, mut found) = (header.revision, Vec::new());
        for callee in [service, ANY] {
            let range = KeyRange::prefix(key("", callee));
            let request = RangeRequest { range, revision, ..RangeRequest::default() };
            found.extend(kv.range(request, Consistency::Linearizable).await?.1.kvs);
        }
        Ok((revision, Policy { rules: Rules::decode(&found), root }))
    }

    /// Whether a change of this key under [`POLICY_PREFIX`] can change the policy of a service.
    #[must_use]
    pub fn depends_on(service: &str, key: &[u8]) -> bool {
        names_in(key).is_none_or(|(callee, _)| callee == service || callee == ANY)
    }
}

/// A rule's value, as it is stored and shown.
#[must_use]
pub fn action(allows: bool) -> &'static str {
    if allows { "allow" } else { "deny" }
}

/// `TEAM--*` for a service with a team's prefix. Only the denial of a deleted team has such a caller.
#[must_use]
pub fn team_pattern(service: &str) -> Option<String> {
    teams::owner(service.as_bytes()).map(|team| teams::prefix(team) + ANY)
}

/// The key of the rule that denies the calls of a deleted team, whose identities outlive it.
#[must_use]
pub fn team_denial_key(team: &str) -> String {
    key(&(teams::prefix(team) + ANY), ANY)
}

fn key(caller: &str, callee: &str) -> String {
    format!("{RULES}{callee}/{caller}")
}

fn names_in(key: &[u8]) -> Option<(&str, &str)> {
    str::from_utf8(key).ok()?.strip_prefix(RULES)?.split_once('/')
}

/// Stands for every service in a rule.
pub const ANY: &str = "*";
/// Contains the rules and [`ROOT_KEY`].
pub const POLICY_PREFIX: &str = "synod/mesh/policy/";
/// Written after a rotation, which makes proxies renew their identities. They take no root from it.
pub const ROOT_KEY: &str = "synod/mesh/policy/root";
const RULES: &str = "synod/mesh/policy/rules/";

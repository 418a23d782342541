//! Updates rules, silences and the webhook. Every update is idempotent, so it is safe to retry.

use synod_base::Revision;
use synod_client::mirror::Records;
use synod_client::{Consistency, Kv};
use synod_request::kv::{Change, RangeRequest};

use crate::error::{AlertError, invalid};
use crate::keys::{self, DEFAULTS, RULES, SILENCES, WEBHOOK};
use crate::rule::{Rule, validate_name};
use crate::settings::{MAX_RULES, Settings};
use crate::webhook::Webhook;

/// A client for the alerting configuration in a key-value store.
#[derive(Clone, Debug)]
pub struct Alerts<K> {
    kv: K,
}

impl<K: Kv> Alerts<K> {
    /// Creates a client that uses `kv`.
    pub fn new(kv: &K) -> Self {
        Alerts { kv: kv.clone() }
    }

    /// Adds a rule, or replaces the one of this name.
    pub async fn add_rule(&self, name: &str, rule: &Rule) -> Result<(), AlertError> {
        validate_name(name)?;
        let request = RangeRequest { range: keys::rules(), ..RangeRequest::default() };
        let (header, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let settings = Settings::load(header.revision, found.kvs);
        // Concurrent additions can exceed the limit; `Settings::faults` then reports it.
        if settings.rules().filter(|(other, _)| *other != name).count() >= MAX_RULES {
            return Err(invalid(format!(
                "the limit of {MAX_RULES} alert rules is reached; remove a rule first"
            )));
        }
        self.commit(Change::new().put(format!("{RULES}{name}"), rule.to_string())).await
    }

    /// Adds a rule once in the life of the cluster, so that an operator can change or remove it.
    #[doc(hidden)]
    pub async fn add_default_rule(&self, name: &str, rule: &str) -> Result<(), AlertError> {
        let marker = format!("{DEFAULTS}{name}");
        if self.kv.get(marker.clone()).await?.1.is_some() {
            return Ok(());
        }
        if self.kv.get(format!("{RULES}{name}")).await?.1.is_none() {
            let rule: Rule = rule.parse()?;
            self.add_rule(name, &rule).await?;
        }
        self.commit(Change::new().put(marker, "")).await
    }

    /// Removes a rule and its silence. Its firing alerts are resolved.
    pub async fn remove_rule(&self, name: &str) -> Result<(), AlertError> {
        let change = Change::new().delete(format!("{RULES}{name}"));
        self.commit_if_rule_exists(name, change.delete(format!("{SILENCES}{name}"))).await
    }

    /// Suppresses the rule's `firing` notifications until `until_ms` (Unix time).
    pub async fn silence(&self, name: &str, until_ms: u64) -> Result<(), AlertError> {
        let change = Change::new().put(format!("{SILENCES}{name}"), until_ms.to_string());
        self.commit_if_rule_exists(name, change).await
    }

    /// Expires the rule's silence early.
    pub async fn end_silence(&self, name: &str) -> Result<(), AlertError> {
        self.commit_if_rule_exists(name, Change::new().delete(format!("{SILENCES}{name}"))).await
    }

    /// Sets the receiver of all further notifications.
    pub async fn set_webhook(&self, webhook: &Webhook) -> Result<(), AlertError> {
        webhook.validate()?;
        let record = serde_json::to_vec(webhook).expect("it has only texts");
        self.commit(Change::new().put(WEBHOOK, record)).await
    }

    /// Stops notifications. Rules are still evaluated, and alerts still listed.
    pub async fn remove_webhook(&self) -> Result<(), AlertError> {
        self.commit(Change::new().delete(WEBHOOK)).await
    }

    async fn commit(&self, change: Change) -> Result<(), AlertError> {
        self.kv.txn(change.into_txn()).await?;
        Ok(())
    }

    async fn commit_if_rule_exists(&self, name: &str, change: Change) -> Result<(), AlertError> {
        let is_absent = Change::new().if_created_at(format!("{RULES}{name}"), Revision(0));
        let mut request = is_absent.into_txn();
        request.failure = change.into_txn().success;
        match self.kv.txn(request).await?.1.succeeded {
            true => Err(AlertError::UnknownRule { name: name.to_owned() }),
            false => Ok(()),
        }
    }
}

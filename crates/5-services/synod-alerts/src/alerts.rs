//! Changing rules, silences and the webhook. Each change may be repeated when its answer was lost.

use synod_base::Revision;
use synod_client::mirror::Records;
use synod_client::{Consistency, Kv};
use synod_request::kv::{Change, RangeRequest};

use crate::error::{AlertError, invalid};
use crate::keys::{self, RULES, SILENCES, WEBHOOK};
use crate::rule::{Rule, validate_name};
use crate::settings::{MOST_RULES, Settings};
use crate::webhook::Webhook;

/// The alerts of a store, as an operator sets them.
#[derive(Clone, Debug)]
pub struct Alerts<K> {
    kv: K,
}

impl<K: Kv> Alerts<K> {
    /// Of this store.
    pub fn new(kv: &K) -> Self {
        Alerts { kv: kv.clone() }
    }

    /// Adds a rule, or replaces the one of this name.
    pub async fn add_rule(&self, name: &str, rule: &Rule) -> Result<(), AlertError> {
        validate_name(name)?;
        let request = RangeRequest { range: keys::rules(), ..RangeRequest::default() };
        let (header, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let settings = Settings::load(header.revision, found.kvs);
        // Two who add the last one at a time both succeed; `Settings::faults` says so then.
        if settings.rules().filter(|(other, _)| *other != name).count() >= MOST_RULES {
            return Err(invalid(format!(
                "the limit of {MOST_RULES} alert rules is reached; remove a rule first"
            )));
        }
        self.make(Change::new().put(format!("{RULES}{name}"), rule.to_string())).await
    }

    /// Removes a rule and its silence. What fires by it is resolved.
    pub async fn remove_rule(&self, name: &str) -> Result<(), AlertError> {
        let change = Change::new().delete(format!("{RULES}{name}"));
        self.make_if_rule(name, change.delete(format!("{SILENCES}{name}"))).await
    }

    /// Until then, in milliseconds since 1970, the webhook is not told that this rule fires.
    pub async fn silence(&self, name: &str, until_ms: u64) -> Result<(), AlertError> {
        let change = Change::new().put(format!("{SILENCES}{name}"), until_ms.to_string());
        self.make_if_rule(name, change).await
    }

    /// Ends a silence before its time.
    pub async fn end_silence(&self, name: &str) -> Result<(), AlertError> {
        self.make_if_rule(name, Change::new().delete(format!("{SILENCES}{name}"))).await
    }

    /// From now on messages go there.
    pub async fn set_webhook(&self, webhook: &Webhook) -> Result<(), AlertError> {
        webhook.validate()?;
        let record = serde_json::to_vec(webhook).expect("it has only texts");
        self.make(Change::new().put(WEBHOOK, record)).await
    }

    /// From now on alerts are only shown.
    pub async fn remove_webhook(&self) -> Result<(), AlertError> {
        self.make(Change::new().delete(WEBHOOK)).await
    }

    async fn make(&self, change: Change) -> Result<(), AlertError> {
        self.kv.txn(change.into_txn()).await?;
        Ok(())
    }

    async fn make_if_rule(&self, name: &str, change: Change) -> Result<(), AlertError> {
        let is_absent = Change::new().if_created_at(format!("{RULES}{name}"), Revision(0));
        let mut request = is_absent.into_txn();
        request.failure = change.into_txn().success;
        match self.kv.txn(request).await?.1.succeeded {
            true => Err(AlertError::UnknownRule { name: name.to_owned() }),
            false => Ok(()),
        }
    }
}

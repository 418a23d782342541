//! The in-memory copy of the rules, silences and webhook. Clients can write these keys directly, so invalid
//! values are reported instead of being skipped silently.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::mirror::Records;
use synod_request::kv::{Event, EventKind, KeyValue};

use crate::error::{AlertError, invalid};
use crate::keys;
use crate::rule::{Rule, validate_name};
use crate::webhook::Webhook;

/// The alerting configuration.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    rules: BTreeMap<String, Rule>,
    /// The end of each rule's silence, in Unix milliseconds.
    silences: BTreeMap<String, u64>,
    webhook: Option<Webhook>,
    /// The parse error of each invalid key.
    unreadable: BTreeMap<String, String>,
    is_loaded: bool,
}

impl Settings {
    /// False until the store has been read.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// The rules in effect, sorted by name. Those beyond the limit are omitted.
    pub fn rules(&self) -> impl Iterator<Item = (&String, &Rule)> {
        self.rules.iter().take(MAX_RULES)
    }

    /// The receiver of notifications, if one is configured.
    #[must_use]
    pub fn webhook(&self) -> Option<&Webhook> {
        self.webhook.as_ref()
    }

    /// The end of the rule's silence, if one is active.
    #[must_use]
    pub fn silenced_until_ms(&self, rule: &str, now_ms: u64) -> Option<u64> {
        self.silences.get(rule).copied().filter(|until| *until > now_ms)
    }

    /// One message for each stored setting that is ignored.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let unreadable = self.unreadable.iter().take(MAX_RULES);
        let unreadable = unreadable.map(|(key, why)| format!("{key:.200} is ignored: {why}"));
        let beyond = self.rules.keys().nth(MAX_RULES);
        let beyond = beyond.map(|name| {
            format!(
                "rule `{name}` and all rules after it are ignored: the limit is {MAX_RULES} rules"
            )
        });
        unreadable.chain(beyond).collect()
    }

    fn change(&mut self, key: &str, value: Option<&str>) -> Result<(), AlertError> {
        if let Some(name) = key.strip_prefix(keys::RULES) {
            self.rules.remove(name);
            let Some(value) = value else { return Ok(()) };
            validate_name(name)?;
            self.rules.insert(name.to_owned(), value.parse()?);
        } else if let Some(name) = key.strip_prefix(keys::SILENCES) {
            self.silences.remove(name);
            let Some(value) = value else { return Ok(()) };
            let until = value.parse().map_err(|_| invalid("the value is not a number"))?;
            self.silences.insert(name.to_owned(), until);
        } else if key == keys::WEBHOOK {
            self.webhook = None;
            let Some(value) = value else { return Ok(()) };
            // The parser's error message could quote a secret.
            let read = serde_json::from_str(value);
            let webhook: Webhook =
                read.map_err(|_| invalid("the value is not a JSON object with a `url` field"))?;
            webhook.validate()?;
            self.webhook = Some(webhook);
        }
        Ok(())
    }
}

impl Records for Settings {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        let mut settings = Settings { is_loaded: true, ..Settings::default() };
        keys.into_iter().for_each(|kv| settings.apply(Event { kind: EventKind::Put, kv }));
        settings
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        let (key, value) = (String::from_utf8_lossy(&kv.key), String::from_utf8_lossy(&kv.value));
        match self.change(&key, (kind == EventKind::Put).then_some(&value)) {
            Ok(()) => self.unreadable.remove(key.as_ref()),
            Err(error) => self.unreadable.insert(key.into_owned(), error.to_string()),
        };
    }
}

/// Every node evaluates every rule once a second.
pub(crate) const MAX_RULES: usize = 64;

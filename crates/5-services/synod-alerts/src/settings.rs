//! Rules, silences and the webhook in memory. Anybody may have written their keys: what cannot be read is
//! said, not passed over in silence.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::mirror::Records;
use synod_request::kv::{Event, EventKind, KeyValue};

use crate::error::{AlertError, invalid};
use crate::keys;
use crate::rule::{Rule, validate_name};
use crate::webhook::Webhook;

/// What operators have said about alerts.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    rules: BTreeMap<String, Rule>,
    /// By rule: until when, in milliseconds since 1970.
    silences: BTreeMap<String, u64>,
    webhook: Option<Webhook>,
    /// By key: why it means nothing.
    unreadable: BTreeMap<String, String>,
    is_loaded: bool,
}

impl Settings {
    /// False until the store has been read.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Those that count, by name.
    pub fn rules(&self) -> impl Iterator<Item = (&String, &Rule)> {
        self.rules.iter().take(MOST_RULES)
    }

    /// Where messages go.
    #[must_use]
    pub fn webhook(&self) -> Option<&Webhook> {
        self.webhook.as_ref()
    }

    /// Until when a rule is silent, if it is now.
    #[must_use]
    pub fn silenced_until_ms(&self, rule: &str, now_ms: u64) -> Option<u64> {
        self.silences.get(rule).copied().filter(|until| *until > now_ms)
    }

    /// What stands in the store and does not count, in sentences.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let unreadable = self.unreadable.iter().take(MOST_RULES);
        let unreadable = unreadable.map(|(key, why)| format!("{key:.200} is ignored: {why}"));
        let beyond = self.rules.keys().nth(MOST_RULES);
        let beyond = beyond.map(|name| {
            format!(
                "rule `{name}` and all rules after it are ignored: the limit is {MOST_RULES} rules"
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
            // The parser's words could quote a secret.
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

/// Every node looks at each once a second.
pub(crate) const MOST_RULES: usize = 64;

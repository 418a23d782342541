//! What people see of alerts. As JSON it is the answer to `GET /alerts`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::settings::Settings;

/// What an alert is about, by the names of its labels.
pub type Labels = BTreeMap<String, String>;

/// The alerts of the whole cluster, as one node knows them. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Board {
    /// Those that fire come first.
    pub alerts: Vec<Alert>,
    /// By name.
    pub rules: Vec<ShownRule>,
    /// Scheme, host and port of the webhook; the rest is secret.
    pub webhook: Option<String>,
    /// Why the last message did not arrive, while it waits.
    pub webhook_error: Option<String>,
    /// Alerts of which the webhook has yet to hear.
    pub unsent: usize,
    /// The node that sends now.
    pub sender: Option<String>,
    /// What stands in the store and does not count, in sentences.
    pub faults: Vec<String>,
    /// Names of rules whose metric no node has.
    pub without_metric: Vec<String>,
}

/// A rule whose condition holds for something.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Alert {
    /// The rule's name.
    pub name: String,
    /// `node`, or `service` and `instance`; none if it is about the cluster.
    pub labels: Labels,
    /// Whether it has held for long enough.
    pub state: State,
    /// What is wrong, in a sentence.
    pub summary: String,
    /// Since when it is in this state.
    pub since_ms: u64,
    /// The webhook has taken the message that it fires.
    pub sent: bool,
    /// Its rule is silent.
    pub silenced: bool,
}

/// How far an alert is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Somebody should look.
    Firing,
    /// It has not held for as long as its rule says.
    Pending,
}

/// A rule with its name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShownRule {
    /// What it is removed and silenced by.
    pub name: String,
    /// As it is written.
    pub rule: String,
    /// If it is silent now.
    pub silenced_until_ms: Option<u64>,
}

impl Board {
    /// With all that these settings say.
    #[must_use]
    pub fn with(mut self, settings: &Settings, now_ms: u64) -> Board {
        let rules = settings.rules().map(|(name, rule)| ShownRule {
            name: name.clone(),
            rule: rule.to_string(),
            silenced_until_ms: settings.silenced_until_ms(name, now_ms),
        });
        for alert in &mut self.alerts {
            alert.silenced = settings.silenced_until_ms(&alert.name, now_ms).is_some();
        }
        let webhook = settings.webhook().map(|webhook| webhook.endpoint());
        Board { rules: rules.collect(), webhook, faults: settings.faults(), ..self }
    }

    /// Those that somebody should look at.
    pub fn firing(&self) -> impl Iterator<Item = &Alert> {
        self.alerts.iter().filter(|alert| alert.state == State::Firing)
    }
}

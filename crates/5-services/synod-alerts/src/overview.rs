//! The alerting state shown to operators. Its JSON form is the response to `GET /alerts`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::settings::Settings;

/// The label names and values that identify what an alert is about.
pub type Labels = BTreeMap<String, String>;

/// One node's view of the alerts of the whole cluster. Timestamps are Unix time.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    /// Firing alerts, then pending ones.
    pub alerts: Vec<Alert>,
    /// Sorted by name.
    pub rules: Vec<RuleStatus>,
    /// Scheme, host and port of the webhook; the rest is secret.
    pub webhook: Option<String>,
    /// The last delivery error, while notifications are waiting.
    pub webhook_error: Option<String>,
    /// The number of alerts with an undelivered notification.
    pub unsent: usize,
    /// The node that currently sends notifications.
    pub sender: Option<String>,
    /// One message for each stored setting that is ignored.
    pub faults: Vec<String>,
    /// Names of rules whose metric no node has.
    pub without_metric: Vec<String>,
}

/// An active alert: a rule whose condition is true for one label set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Alert {
    /// The rule's name.
    pub name: String,
    /// `node`, `service` and `instance`, or `group` and `topic`; none if it is about the cluster.
    pub labels: Labels,
    /// Pending until the condition has been true for the rule's `for` duration.
    pub state: State,
    /// What is wrong, in a sentence.
    pub summary: String,
    /// When it entered this state.
    pub since_ms: u64,
    /// The webhook has accepted the `firing` notification.
    pub sent: bool,
    /// Its rule has an active silence.
    pub silenced: bool,
}

/// The state of an active alert, as in Prometheus.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The condition has been true for the rule's `for` duration.
    Firing,
    /// The condition is true, but not yet for long enough.
    Pending,
}

/// A rule with its name and silence.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuleStatus {
    /// Identifies the rule for removal and silencing.
    pub name: String,
    /// The rule's source text.
    pub rule: String,
    /// `None` without an active silence.
    pub silenced_until_ms: Option<u64>,
}

impl Overview {
    /// Fills in the rules, silences, webhook and faults from `settings`.
    #[must_use]
    pub fn with(mut self, settings: &Settings, now_ms: u64) -> Overview {
        let rules = settings.rules().map(|(name, rule)| RuleStatus {
            name: name.clone(),
            rule: rule.to_string(),
            silenced_until_ms: settings.silenced_until_ms(name, now_ms),
        });
        for alert in &mut self.alerts {
            alert.silenced = settings.silenced_until_ms(&alert.name, now_ms).is_some();
        }
        let webhook = settings.webhook().map(|webhook| webhook.endpoint());
        Overview { rules: rules.collect(), webhook, faults: settings.faults(), ..self }
    }

    /// The alerts in the firing state.
    pub fn firing(&self) -> impl Iterator<Item = &Alert> {
        self.alerts.iter().filter(|alert| alert.state == State::Firing)
    }
}

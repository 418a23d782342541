//! Alerting: evaluates rules and notifies a webhook.
//!
//! The configuration (`rule.rs`, `webhook.rs`) is in the key-value store; `settings.rs` reads it and
//! `alerts.rs` writes it. Alert state is not, because it changes exactly when the store may be unavailable.
//! Instead, nodes gossip a `notification_log.rs`.
//!
//! `metric_evaluator.rs` evaluates rules on one node's metrics, `alert_manager/` decides which alerts fire
//! and which node sends notifications, and `overview.rs` is the state shown to operators. `doctor/`
//! diagnoses a cluster without rules.

mod alert_manager;
mod alerts;
mod deprecated;
pub mod doctor;
mod error;
pub mod keys;
mod lag;
mod metric_evaluator;
mod notification;
mod notification_log;
mod overview;
mod rule;
mod scrape;
mod settings;
mod webhook;

pub use alert_manager::{AlertManager, Now, PeerReport, Round};
pub use alerts::Alerts;
pub use error::AlertError;
pub use lag::ConsumerLag;
pub use metric_evaluator::{Evaluation, MetricEvaluator};
pub use notification::Notification;
pub use notification_log::NotificationLog;
pub use overview::{Alert, Labels, Overview, RuleStatus, State};
pub use rule::Rule;
pub use scrape::Scrape;
pub use settings::Settings;
pub use webhook::Webhook;

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::{
    Board, Ledger, Message, Meter, Page, Reading, Report, Sentry, ShownRule,
};

#[cfg(test)]
mod tests;

//! Alert rules and their webhook. [`Alerts`] reads and changes them.

pub use synod_alerts::{AlertError, Alerts, Rule, Settings, Webhook};

#[doc(hidden)]
pub use synod_alerts::{
    Alert, AlertManager, Board, ConsumerLag, Evaluation, Labels, Ledger, Message, Meter,
    MetricEvaluator, Notification, NotificationLog, Now, Overview, Page, PeerReport, Reading,
    Report, Round, RuleStatus, Scrape, Sentry, ShownRule, State, doctor, keys,
};

//! Former names of released items, kept so that existing programs compile.

use crate::doctor::{Diagnostics, NodeDiagnostics};
use crate::{
    AlertManager, MetricEvaluator, Notification, NotificationLog, Now, Overview, PeerReport,
    RuleStatus, Settings,
};

#[deprecated(note = "renamed to `Scrape`")]
#[doc(hidden)]
pub use crate::Scrape as Page;

#[deprecated(note = "renamed to `Evaluation`")]
#[doc(hidden)]
pub use crate::Evaluation as Reading;

/// The former name of [`Overview`].
#[deprecated(note = "renamed to `Overview`")]
pub type Board = Overview;

/// The former name of [`NotificationLog`].
#[deprecated(note = "renamed to `NotificationLog`")]
pub type Ledger = NotificationLog;

/// The former name of [`Notification`].
#[deprecated(note = "renamed to `Notification`")]
pub type Message = Notification;

/// The former name of [`MetricEvaluator`].
#[deprecated(note = "renamed to `MetricEvaluator`")]
pub type Meter = MetricEvaluator;

/// The former name of [`PeerReport`].
#[deprecated(note = "renamed to `PeerReport`")]
pub type Report = PeerReport;

/// The former name of [`AlertManager`].
#[deprecated(note = "renamed to `AlertManager`")]
pub type Sentry = AlertManager;

/// The former name of [`RuleStatus`].
#[deprecated(note = "renamed to `RuleStatus`")]
pub type ShownRule = RuleStatus;

/// The former name of [`Diagnostics`].
#[deprecated(note = "renamed to `Diagnostics`")]
pub type Examination = Diagnostics;

/// The former name of [`NodeDiagnostics`].
#[deprecated(note = "renamed to `NodeDiagnostics`")]
pub type Examined = NodeDiagnostics;

impl AlertManager {
    /// The former name of [`AlertManager::on_notification_log`].
    #[deprecated(note = "renamed to `on_notification_log`")]
    pub fn on_ledger(&mut self, log: &NotificationLog) {
        self.on_notification_log(log);
    }

    /// The former name of [`AlertManager::next_notification`].
    #[deprecated(note = "renamed to `next_notification`")]
    pub fn next_message(&mut self, now: Now, settings: &Settings) -> Option<Notification> {
        self.next_notification(now, settings)
    }

    /// The former name of [`AlertManager::notification_log`].
    #[deprecated(note = "renamed to `notification_log`")]
    pub fn ledger(&self) -> &NotificationLog {
        self.notification_log()
    }

    /// The former name of [`AlertManager::overview`].
    #[deprecated(note = "renamed to `overview`")]
    pub fn board(&self, now: Now, settings: &Settings) -> Overview {
        self.overview(now, settings)
    }
}

impl Diagnostics {
    /// The former name of [`Diagnostics::record_error`].
    #[deprecated(note = "renamed to `record_error`")]
    pub fn seen<T>(&mut self, what: &'static str, result: Result<T, String>) -> Option<T> {
        self.record_error(what, result)
    }
}

//! Somebody is told when something is wrong.
//!
//! What operators want stands in the store: `rule.rs`, `webhook.rs`, read by `settings.rs`, written by
//! `alerts.rs`. What fires and what was told does not, for it changes just when the store takes no writes:
//! each node has a `ledger.rs`, and they merge them. `meter.rs` judges one node by its metrics, `sentry/`
//! decides what fires and who tells it, `board.rs` is what people see. `doctor/` needs no rules.

mod alerts;
mod board;
pub mod doctor;
mod error;
pub mod keys;
mod ledger;
mod message;
mod meter;
mod page;
mod rule;
mod sentry;
mod settings;
mod webhook;

pub use alerts::Alerts;
pub use board::{Alert, Board, Labels, ShownRule, State};
pub use error::AlertError;
pub use ledger::Ledger;
pub use message::Message;
pub use meter::{Meter, Reading};
pub use page::Page;
pub use rule::Rule;
pub use sentry::{Now, Report, Round, Sentry};
pub use settings::Settings;
pub use webhook::Webhook;

#[cfg(test)]
mod tests;

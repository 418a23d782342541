//! The keys of the alerting configuration. Permissions on these keys control access to alerts.
//!
//! | key | value |
//! |---|---|
//! | `synod/alerts/rules/NAME` | the text of a [`Rule`](crate::Rule) |
//! | `synod/alerts/silences/NAME` | the end of that rule's silence, in Unix milliseconds |
//! | `synod/alerts/defaults/NAME` | empty; a node has added this rule, and will not add it again |
//! | `synod/alerts/webhook` | the [`Webhook`](crate::Webhook) as JSON |

use synod_request::kv::KeyRange;

/// The range of the whole configuration.
#[must_use]
pub fn all() -> KeyRange {
    KeyRange::prefix("synod/alerts/")
}

/// The range of the rules. Permission to read it also allows viewing alerts.
#[must_use]
pub fn rules() -> KeyRange {
    KeyRange::prefix(RULES)
}

pub(crate) const DEFAULTS: &str = "synod/alerts/defaults/";
pub(crate) const RULES: &str = "synod/alerts/rules/";
pub(crate) const SILENCES: &str = "synod/alerts/silences/";
pub(crate) const WEBHOOK: &str = "synod/alerts/webhook";

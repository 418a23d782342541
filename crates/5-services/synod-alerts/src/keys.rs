//! Where the settings of alerts stand in the store. Rights to them are rights to these keys.
//!
//! | key | what |
//! |---|---|
//! | `synod/alerts/rules/NAME` | a [`Rule`](crate::Rule), as it is written |
//! | `synod/alerts/silences/NAME` | until when that rule is silent, in milliseconds since 1970 |
//! | `synod/alerts/webhook` | the [`Webhook`](crate::Webhook) as JSON |

use synod_request::kv::KeyRange;

/// All of them.
#[must_use]
pub fn all() -> KeyRange {
    KeyRange::prefix("synod/alerts/")
}

/// The rules. Who may read them may see alerts.
#[must_use]
pub fn rules() -> KeyRange {
    KeyRange::prefix(RULES)
}

pub(crate) const RULES: &str = "synod/alerts/rules/";
pub(crate) const SILENCES: &str = "synod/alerts/silences/";
pub(crate) const WEBHOOK: &str = "synod/alerts/webhook";

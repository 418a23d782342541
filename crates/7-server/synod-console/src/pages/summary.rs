//! A section's contribution to the overview page.

use crate::fields::Link;
use crate::widgets::Severity;

/// A part at a glance.
pub(super) struct Summary {
    /// In large letters.
    pub figure: String,
    pub detail: String,
    pub findings: Vec<Finding>,
}

/// Something that is not as it should be.
pub(super) struct Finding {
    pub severity: Severity,
    pub what: String,
    /// Where to see to it.
    pub page: Link,
}

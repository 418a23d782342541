//! What a part of the console tells the overview.

use crate::fields::Link;
use crate::widgets::Tone;

/// A part at a glance.
pub(super) struct Summary {
    /// In large letters.
    pub figure: String,
    /// Below that.
    pub detail: String,
    pub findings: Vec<Finding>,
}

/// Something that is not as it should be.
pub(super) struct Finding {
    pub tone: Tone,
    pub what: String,
    /// Where to see to it.
    pub page: Link,
}

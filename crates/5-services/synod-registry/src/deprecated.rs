//! Former names of released items, kept so that existing programs compile.

use std::sync::Arc;

use crate::{CheckResult, InstanceRecord, RouterStatus, Service, Status};

/// The former name of [`InstanceRecord`].
#[deprecated(note = "renamed to `InstanceRecord`")]
pub type Listed = InstanceRecord;

/// The former name of [`RouterStatus`].
#[deprecated(note = "renamed to `RouterStatus`")]
pub type RouterNote = RouterStatus;

/// The former name of [`CheckResult`].
#[deprecated(note = "renamed to `CheckResult`")]
pub type Verdict = CheckResult;

impl InstanceRecord {
    /// The former name of [`InstanceRecord::is_routable`].
    #[deprecated(note = "renamed to `is_routable`")]
    pub fn takes_calls(&self) -> bool {
        self.is_routable()
    }
}

impl Service {
    /// The former name of [`Service::routable`].
    #[deprecated(note = "renamed to `routable`")]
    pub fn taking_calls(&self) -> impl Iterator<Item = &Arc<InstanceRecord>> {
        self.routable()
    }
}

impl Status {
    /// The former name of [`Status::as_str`].
    #[deprecated(note = "renamed to `as_str`")]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

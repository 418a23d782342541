//! Released names that have been replaced.

use std::collections::BTreeMap;

use synod_base::GroupId;
use synod_request::groups::{HostReport, ReplicaReport};

use crate::error::TableError;
use crate::overview::{GroupStatus, Overview};
use crate::reconciler::reconcile;
use crate::router::Router;

/// The former name of [`GroupStatus`].
#[deprecated(note = "renamed to `GroupStatus`")]
pub type Standing<'a> = GroupStatus<'a>;

/// The former name of [`HostReport`].
#[deprecated(note = "renamed to `HostReport`")]
pub type Survey = HostReport;

/// The former name of [`ReplicaReport`].
#[deprecated(note = "renamed to `ReplicaReport`")]
pub type Report = ReplicaReport;

/// The former name of [`reconcile`].
#[deprecated(note = "renamed to `reconcile`")]
pub async fn keep(router: Router) {
    reconcile(router).await;
}

impl Overview {
    /// The former name of [`Overview::group_statuses`].
    #[deprecated(note = "renamed to `group_statuses`")]
    #[must_use]
    pub fn standings(&self) -> BTreeMap<GroupId, GroupStatus<'_>> {
        self.group_statuses()
    }
}

impl TableError {
    /// The former name of [`TableError::into_retryable`].
    #[deprecated(note = "renamed to `into_retryable`")]
    #[must_use]
    pub fn harmless(self) -> Self {
        self.into_retryable()
    }
}

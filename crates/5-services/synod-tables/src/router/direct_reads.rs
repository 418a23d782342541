//! Reads that a leader on this node answers on the caller's thread (`synod-groups/src/readers.rs`).

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use synod_base::GroupId;

use super::Router;

#[derive(Clone)]
pub(super) struct DirectReads(Arc<Read>);

type Read = dyn Fn(GroupId, &dyn Any) -> Option<Vec<u8>> + Send + Sync;

#[doc(hidden)]
impl Router {
    /// The same router, with the executor's implementation of [`Router::read_directly`].
    #[must_use]
    pub fn with_direct_reads(
        self,
        read: impl Fn(GroupId, &dyn Any) -> Option<Vec<u8>> + Send + Sync + 'static,
    ) -> Self {
        Router { direct_reads: Some(DirectReads(Arc::new(read))), ..self }
    }

    /// A linearizable read without a call, of a type that the partition's kind defines. `None` if it needs
    /// a call after all.
    #[must_use]
    pub fn read_directly(&self, group: GroupId, request: &dyn Any) -> Option<Vec<u8>> {
        (self.direct_reads.as_ref()?.0)(group, request)
    }
}

impl fmt::Debug for DirectReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DirectReads")
    }
}

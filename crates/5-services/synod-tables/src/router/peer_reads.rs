//! Direct reads that take one exchange with another node (`synod-groups/src/peer_reads.rs`).

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{GroupId, Wire};

use super::Router;

#[derive(Clone)]
pub(super) struct PeerReads(Arc<Begin>);

type Begin = dyn Fn(GroupId, &dyn Any, &dyn Fn() -> Bytes) -> Option<Pending> + Send + Sync;
type Pending = Pin<Box<dyn Future<Output = Option<Bytes>> + Send>>;

#[doc(hidden)]
impl Router {
    /// The same router, with the executor's implementation of [`Router::read_with_peer`]. That gets the
    /// request, and a function that encodes it.
    #[must_use]
    pub fn with_peer_reads<F>(self, begin: F) -> Self
    where
        F: Fn(GroupId, &dyn Any, &dyn Fn() -> Bytes) -> Option<Pending> + Send + Sync + 'static,
    {
        Router { peer_reads: Some(PeerReads(Arc::new(begin))), ..self }
    }

    /// Like [`Router::read_directly`], for a leader that is elsewhere or needs a follower's confirmation.
    /// After either `None`, the read needs a call.
    #[must_use]
    pub fn read_with_peer<R: Any + Wire>(&self, group: GroupId, request: &R) -> Option<Pending> {
        (self.peer_reads.as_ref()?.0)(group, request, &|| request.to_bytes())
    }
}

impl fmt::Debug for PeerReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerReads")
    }
}

//! Links between sites: setting them up, and copying changes over them. It opens no socket: the other site is
//! any implementation of [`Site`]. All state is in the partitions, so every step can be repeated.

mod local;
mod replication;
mod setup;
mod status;

use futures_util::future::{BoxFuture, try_join_all};
use synod_base::wire;
use synod_resp::sites::{SiteRequest, SiteResponse};

pub use local::LocalSite;
pub use replication::replicate;
pub use setup::{declare, link, name, unlink};
pub use status::{SiteStatus, has_finished_first_exchange};

/// The Redis partitions of a cluster.
pub trait Site: Send + Sync {
    /// The number of partitions. It is 0 until the Redis table has been created.
    fn partitions(&self) -> BoxFuture<'_, Result<u32, SiteError>>;

    /// Sends a request to a partition's leader. It must time out by itself.
    fn call(
        &self,
        partition: u32,
        request: SiteRequest,
    ) -> BoxFuture<'_, Result<SiteResponse, SiteError>>;
}

/// Why a request to a site failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SiteError {
    /// It may or may not have taken effect, and can be repeated.
    #[error("{0}")]
    Unavailable(String),
    /// It fails until an operator removes the cause.
    #[error("{0}")]
    Refused(String),
}

wire!(enum SiteError { 0 => Unavailable(why), 1 => Refused(why) });

impl SiteError {
    fn unexpected() -> Self {
        SiteError::Refused("the site's response does not match the request".into())
    }
}

/// Sends each partition its request until it is no longer pending.
pub(crate) async fn call_all(
    site: &dyn Site,
    request: impl Fn(usize) -> SiteRequest + Sync,
) -> Result<Vec<SiteResponse>, SiteError> {
    let request = &request;
    let call = |partition: u32| async move {
        loop {
            match site.call(partition, request(partition as usize)).await {
                Ok(SiteResponse::Pending) => {}
                other => return other,
            }
        }
    };
    let partitions = site.partitions().await?;
    try_join_all(Vec::from_iter((0..partitions).map(call))).await
}

//! The HTTP bodies that sites exchange (`docs/formats/site-links.md`).

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt;
use synod_base::wire;
use synod_redis::sites::SiteError;
use synod_resp::sites::{LinkId, SiteRequest, SiteResponse};
use tokio::time::timeout;

/// A POST of a [`Call`] returns a `Result<Reply, SiteError>`. An incompatible format needs a new path.
pub const LINK_PATH: &str = "/synod/v1/sites/link";

/// A request of the site that dials.
pub enum Call {
    PartitionCount,
    /// The caller proves with `own_links` which links it may see, replace and remove.
    Partition {
        index: u32,
        own_links: BTreeSet<LinkId>,
        request: SiteRequest,
    },
}

/// The response to the [`Call`] of the same name.
#[derive(Debug)]
pub enum Reply {
    PartitionCount(u32),
    Partition(SiteResponse),
}

wire!(enum Call { 0 => PartitionCount, 1 => Partition { index, own_links, request } });
wire!(enum Reply { 0 => PartitionCount(count), 1 => Partition(response) });

/// Reads a body for as long as bytes keep arriving.
pub(crate) async fn read_body(mut body: Body) -> Result<Bytes, SiteError> {
    let mut bytes = Vec::new();
    while let Some(frame) = timeout(IDLE_TIMEOUT, body.frame()).await.map_err(|_| timed_out())? {
        let data = frame.map_err(unavailable)?.into_data().unwrap_or_default();
        if bytes.len() + data.len() > MAX_MESSAGE_BYTES {
            return Err(refused(format!("a message exceeds {MAX_MESSAGE_BYTES} bytes")));
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.into())
}

pub(crate) fn refused(why: impl ToString) -> SiteError {
    SiteError::Refused(why.to_string())
}

pub(crate) fn unavailable(why: impl ToString) -> SiteError {
    SiteError::Unavailable(why.to_string())
}

pub(crate) fn timed_out() -> SiteError {
    unavailable("the request timed out")
}

pub(crate) const CONTENT_TYPE: &str = "application/octet-stream";
/// How long a request may make no progress. Its total time is not limited, because a link may be slow.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// A full batch, and then an element with the largest key, member and value.
const MAX_MESSAGE_BYTES: usize = 12 * 1024 * 1024;

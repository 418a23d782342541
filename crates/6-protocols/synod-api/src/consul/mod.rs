//! Consul's HTTP API as pure functions that parse requests, plan writes and build responses.
//!
//! The whole cluster appears as one agent. `services/` maps the registry to Consul's catalog, and `store/`
//! implements Consul's KV and sessions. The server handles blocking, authorization and HTTP itself.

mod body;
mod datacenter;
mod endpoint;
mod error;
mod filter;
mod query;
pub mod services;
pub mod store;

pub use body::{decode, decode_ignoring_unknown};
pub use datacenter::{Datacenter, InvalidDatacenter};
pub use endpoint::{CatalogWrite, ClusterQuery, Endpoint, SessionCall, clean_path};
pub use error::ApiError;
pub use query::{ConsistencyMode, Query, ensure_default_tenancy};

use bytes::Bytes;
use serde::Serialize;
use synod_base::Revision;

/// What a blocking query waits for.
pub trait WatchTarget: Clone + Ord + Send + Sync + 'static {
    /// The mirrored state that contains the target.
    type Records: synod_client::mirror::Records;

    /// The revision since which all records are unchanged.
    fn latest(records: &Self::Records) -> Revision;

    /// The revision since which this target is unchanged.
    fn index(&self, records: &Self::Records) -> Revision;

    /// Whether this target has changed after `since`. Implementations may optimize for a recent revision.
    fn has_changed(&self, records: &Self::Records, since: Revision) -> bool {
        self.index(records) > since
    }
}

/// A response, without the headers that all responses share.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The HTTP status code.
    pub status: u16,
    pub content_type: &'static str,
    /// Cheap to clone.
    pub body: Bytes,
}

impl Reply {
    /// A JSON response with status 200.
    pub fn json(value: &impl Serialize) -> Reply {
        let body = serde_json::to_vec(value).expect("answers have names for keys").into();
        Reply { status: 200, content_type: "application/json", body }
    }

    /// A plain text response.
    pub fn text(status: u16, text: impl Into<Bytes>) -> Reply {
        Reply { status, content_type: "text/plain; charset=utf-8", body: text.into() }
    }
}

/// Formats 128 bits as a UUID.
#[must_use]
pub fn uuid(bits: u128) -> String {
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

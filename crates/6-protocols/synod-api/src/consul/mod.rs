//! Consul's HTTP API as functions: what a request means, what it changes, and how the answer reads.
//!
//! The whole cluster is one agent. `services/` shows the registry in Consul's words; `store/` is Consul's KV
//! with its sessions. Waiting, rights and HTTP itself belong to `synod-server`.

mod body;
mod datacenter;
mod endpoint;
mod failure;
mod filter;
mod query;
pub mod services;
pub mod store;

pub use body::{decode, decode_ignoring_unknown};
pub use datacenter::{Datacenter, InvalidDatacenter};
pub use endpoint::{About, Edit, Endpoint, SessionCall, clean_path};
pub use failure::Failure;
pub use query::{Freshness, Query};

use bytes::Bytes;
use serde::Serialize;
use synod_base::Revision;

/// What a blocking query waits for.
pub trait Topic: Clone + Ord + Send + Sync + 'static {
    /// What it is a part of.
    type Records: synod_client::mirror::Records;

    /// Nothing at all has changed since.
    fn latest(records: &Self::Records) -> Revision;

    /// Nothing of this has changed since.
    fn index(&self, records: &Self::Records) -> Revision;

    /// Whether it has changed after a revision of a moment ago.
    fn has_moved(&self, records: &Self::Records, since: Revision) -> bool {
        self.index(records) > since
    }
}

/// An answer, without the headers that all have.
#[derive(Clone, Debug)]
pub struct Reply {
    /// Of HTTP.
    pub status: u16,
    /// What the body is.
    pub content_type: &'static str,
    /// Cheap to clone.
    pub body: Bytes,
}

impl Reply {
    /// All is well, and this is the answer.
    pub fn json(value: &impl Serialize) -> Reply {
        let body = serde_json::to_vec(value).expect("answers have names for keys").into();
        Reply { status: 200, content_type: "application/json", body }
    }

    /// Plain text.
    pub fn text(status: u16, text: impl Into<Bytes>) -> Reply {
        Reply { status, content_type: "text/plain; charset=utf-8", body: text.into() }
    }
}

/// These bits in the form of a UUID.
#[must_use]
pub fn uuid(bits: u128) -> String {
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

//! What a node can be asked and what it answers, as plain types: requests, watches, members, errors.
//!
//! Clients, protocols and the node speak in them, so none of the first two needs the last. No IO, and
//! nothing that knows a state: how a request is done is in `synod-state` and `synod-node`.

pub mod auth;
pub mod groups;
pub mod kv;
pub mod member;
pub mod request;
pub mod rows;
pub mod watch;

pub use auth::Identity;
pub use member::Member;
pub use request::*;
pub use watch::{StreamId, WatchDelivery, WatchEvent, WatchKind, WatchRequest, WatchSpec};

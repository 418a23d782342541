//! A node's requests and responses as plain types, with watches, members and errors.
//!
//! Clients and protocols use them without depending on the node. This crate has no IO and no state:
//! `synod-state` and `synod-node` execute the requests.

pub mod auth;
pub mod files;
pub mod groups;
pub mod key_feed;
pub mod kv;
#[doc(hidden)]
pub mod logs;
pub mod member;
pub mod objects;
pub mod repair;
pub mod request;
pub mod rows;
pub mod tasks;
pub mod watch;
#[doc(hidden)]
pub mod zones;

pub use auth::Identity;
pub use member::Member;
pub use request::*;
pub use watch::{StreamId, WatchDelivery, WatchEvent, WatchKind, WatchRequest, WatchSpec};

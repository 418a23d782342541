//! `--secure`: a cluster that is its own certificate authority, and always has users.
//!
//! Every member has the authority's key in a file, and signs its own certificates. So a renewal needs no
//! quorum and no other node, also after expiry. A member gains nothing by the key that the peer port does not
//! give it. The key is never in the replicated state, so no right on keys or tables, and no backup, shows it.

mod api;
mod authority;
mod directory;
mod error;
mod join_tokens;
mod options;
mod renewal;
mod root_user;
mod startup;

pub(crate) use api::start;
pub(crate) use authority::Authority;
pub(crate) use directory::NAME as DIRECTORY;
pub(crate) use error::PkiError;
pub(crate) use join_tokens::{JoinToken, JoinTokens};
pub(crate) use options::{configure, is_secure, port_name, requires_certificate, stored_peer_tls};
pub(crate) use root_user::{AuthGate, enable_authentication};
pub(crate) use startup::prepare;

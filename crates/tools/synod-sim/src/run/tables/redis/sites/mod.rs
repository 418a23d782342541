//! Links the cluster of the Redis workload to a second site, and adds clients of merging keys at both.

mod clients;
mod history;
mod link;
mod peer;

pub(super) use history::SiteHistory;
pub(in crate::run::tables) use link::{COUNTED, start};
pub(in crate::run::tables) use peer::Peer;

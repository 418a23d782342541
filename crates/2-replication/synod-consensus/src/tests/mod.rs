//! The conformance suite: every scenario runs over each protocol, through the public interface only.

pub(crate) mod cluster;
mod crashes;
mod elections;
pub(crate) mod host;
mod membership;
mod protocols;
mod random;
mod reads;
mod replication;

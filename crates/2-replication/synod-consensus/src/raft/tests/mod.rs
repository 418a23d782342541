//! Scenario tests on a small deterministic network.

mod cluster;
mod crashes;
mod elections;
mod host;
mod membership;
mod messages;
mod outputs;
mod reads;
mod replication;

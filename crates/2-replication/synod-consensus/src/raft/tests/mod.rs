//! Tests that depend on Raft's messages. The conformance suite is in `crate::tests`.

mod messages;
mod outputs;
mod rules;

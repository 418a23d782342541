//! Keeps a limited number of voters in the coordination group, spread over zones. The others are learners.
//!
//! Nodes that may be promoted and demoted say so (`offer.rs`). The leader observes the members (`leader.rs`)
//! and makes one change at a time (`plan.rs`). A cluster without such nodes is changed only to survive the
//! loss of a zone.

mod leader;
mod offer;
mod pacing;
mod plan;
mod policy;

pub(crate) use leader::VoterSelection;
pub use policy::VoterPolicy;

//! `synod explain`: runs the real Raft or Paxos core on a small virtual network and explains each step.
//!
//! [`run()`] turns a [`Scenario`] into a trace of what the cores did. `narration` puts the trace into words,
//! and [`to_text`] and [`to_html`] lay those out. There is no IO and no clock, so a scenario always gives
//! the same output.

mod narration;
mod page;
mod run;
mod scenario;
mod text;
pub mod trace;

pub use page::to_html;
pub use run::run;
pub use scenario::{DEFAULT_SEED, Fault, Scenario, Value, ValueError};
pub use text::to_text;

#[cfg(test)]
mod tests;

//! Runs a scenario: `script` drives a `cluster` of `host`s, and `recorder` keeps the trace.

mod cluster;
mod host;
mod recorder;
mod script;

pub use script::run;

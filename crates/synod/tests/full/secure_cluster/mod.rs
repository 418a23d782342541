//! `--secure`: the set-up, join tokens, renewals, and client certificates for single ports.

mod certificates;
mod damage;
mod no_leader;
pub mod nodes;
mod ports;
mod renewal;
mod setup;
mod tokens;

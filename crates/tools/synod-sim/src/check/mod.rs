//! The checkers, one file per property. Each but `clocks` and `votes` takes the recorded history.
//!
//! [`model`] is the naive store that `writes` and `order` judge by; `linear` deliberately does
//! without it and without revisions, so that a mistake in one is caught by the other.

mod all;
pub mod clocks;
pub mod leases;
pub mod linear;
pub mod model;
pub mod order;
pub mod votes;
pub mod watches;
pub mod writes;

#[cfg(test)]
mod history_builder;

pub use all::{everything, everything_watched};

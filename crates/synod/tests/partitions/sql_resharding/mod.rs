//! Tables move between real servers while they are in use.

mod alterations;
mod faults;
pub mod jobs;
mod load;
mod refusals;
mod types;

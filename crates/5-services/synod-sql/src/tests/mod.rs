//! Tests without servers. `crates/synod/tests/partitions/sql_differential` compares results with real ones.

pub(crate) mod fixture;
mod fuzz;
mod merging;
mod parsing;
mod programs;
mod routing;

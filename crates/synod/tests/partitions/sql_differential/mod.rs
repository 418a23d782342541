//! Generated statements give the same result through the router as on one unsharded database.

mod comparison;
mod generator;
mod outcome;
mod schema_changes;

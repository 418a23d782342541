//! Generated statements give the same result through the router as on one unsharded database, or error 1235.

mod comparison;
mod generator;
mod outcome;

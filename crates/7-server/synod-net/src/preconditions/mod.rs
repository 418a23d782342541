//! Enforces or refuses the preconditions and checksums of HTTP requests, for all routes of a port.

mod digest;
mod layer;

pub use layer::enforce;

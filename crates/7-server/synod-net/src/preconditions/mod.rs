//! Enforces or refuses the preconditions and checksums of HTTP requests, for all routes of a port.

mod digest;
mod layer;
mod md5;

pub use layer::enforce;

//! Measures clusters of up to 300 nodes in virtual time: `cargo xtask sim --scale`.

mod load;
mod report;
mod setup;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod zone_tests;

pub use report::report;

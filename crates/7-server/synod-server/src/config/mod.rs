//! Configures a server from a program, flags, the environment and a file.

mod apply;
mod builder;
mod file;
pub mod flags;
mod host_name;
pub(crate) mod listeners;
pub mod settings;
#[cfg(test)]
mod tests;

pub use builder::{Builder, ConfigError};

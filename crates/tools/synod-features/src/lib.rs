//! An empty crate that depends on every third-party package of the workspace.
//!
//! Cargo unifies features only over the packages that a command selects, so `cargo test -p X` would rebuild
//! dependencies that `cargo test` has built. Every crate has this one as a dev-dependency, which gives all
//! test builds the same features and leaves the shipped binary and the library's users unaffected.
//! `cargo xtask tidy` checks that the list in `Cargo.toml` is complete.

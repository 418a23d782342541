//! Tests that are slow, or need programs which only `.ci/run full` installs. Plain `cargo test` does not
//! build this binary; `cargo test --test full` does, and a missing program is then a failure.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod kubernetes;
mod redis_large;
mod upgrade;

//! Tests that assert how soon something happens. Cargo runs one test binary at a time, so no test of
//! another binary competes with them for the processor.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod kill;

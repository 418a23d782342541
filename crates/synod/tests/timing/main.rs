//! Tests that assert how soon something happens. They run one at a time, in a binary of their own, so
//! that no other test competes with them for the processor.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod kill;

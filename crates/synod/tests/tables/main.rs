//! Tables from the command line: rows, ranges that split and merge, nodes that come and go.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod commands;
mod members;
mod operator;
mod ranges;
mod writers;

#[path = "../support/mod.rs"]
mod support;

//! Tables on real nodes as programs and browsers meet them: the SDK, HTTP, rights, the console, restarts.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

#[path = "../support/mod.rs"]
mod support;
#[path = "../released/unpack.rs"]
mod unpack;
#[path = "../console/visitor.rs"]
#[expect(dead_code, reason = "the console's own tests use the rest")]
mod visitor;

mod console;
mod failover;
mod http;
mod patient;
mod restarts;
mod rights;
mod sdk;

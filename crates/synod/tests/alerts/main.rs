//! Alerts and `synod doctor`, with real processes and a webhook of the test's own.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod doctor;
mod failures;
mod operator;
mod receiver;
mod rules;
#[path = "../support/mod.rs"]
mod support;

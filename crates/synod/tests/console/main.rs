//! The console of real nodes: over plain HTTP, by following its own links and forms, and in a real browser.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

#[path = "../support/mod.rs"]
mod support;

mod alerts;
mod bench;
mod browser;
mod chromium;
mod guards;
mod keys;
mod nodes;
mod services;
mod visitor;
mod work;

//! The public API of the MapReduce engine, on real files.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod builtins;
mod bzip2;
mod combiners;
mod engine;
mod fieldcount;
mod formats;
mod given_up;
mod hooks;
mod inputs;
mod kmeans;
mod large_records;
mod loganalysis;
mod report;
mod saved_text;
mod skipping;
mod streaming;
mod support;
mod tables;
mod tasks;
#[cfg(feature = "wasm")]
mod wasm;

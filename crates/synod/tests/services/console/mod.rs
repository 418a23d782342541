//! The console of real nodes: over plain HTTP, by following its own links and forms, and in a real browser.

mod alerts;
mod bench;
mod browser;
mod charts;
mod chromium;
mod data;
mod guards;
mod keys;
mod nodes;
mod s3_forms;
mod services;
mod work;

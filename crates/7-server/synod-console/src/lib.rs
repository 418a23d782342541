//! The console: pages for operators at `/` and below `/console/`, which need no script.
//!
//! A request is let in by `site.rs`, becomes a `visit.rs` of somebody with `rights.rs`, and goes to one
//! of `pages/`, as `routes.rs` lists them. That happens on a thread of its own (`serving.rs`), so that the
//! node's loop never waits for a page. Pages read through `store.rs`, which bounds their work and needs no
//! leader. A GET changes nothing, and nothing runs while nobody looks.

mod fields;
mod frame;
mod pages;
mod peers;
mod refused;
mod rights;
mod routes;
mod serving;
mod site;
mod spelling;
mod store;
mod visit;
mod widgets;

pub use serving::PROTOCOL;

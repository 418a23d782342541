//! The web console: pages for operators at `/` and under `/console/`, without JavaScript.
//!
//! A request gets its user's permissions (`request.rs`), and goes to one of
//! `pages/` as listed in `routes.rs`. Each page is rendered on its own thread (`server.rs`), so the
//! node's loop never waits for it. Pages read through `store.rs`, which bounds their work and needs no
//! leader. A GET changes nothing, and the only background task samples metrics (`sampler.rs`).

mod chart;
mod cross_site;
mod error;
mod fields;
mod history;
mod key_text;
mod layout;
mod pages;
mod peers;
mod permissions;
mod request;
mod routes;
mod sampler;
mod server;
mod store;
mod widgets;

pub use server::PROTOCOL;

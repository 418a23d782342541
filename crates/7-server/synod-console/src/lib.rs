//! The web console: pages for operators at `/` and under `/console/`, without JavaScript.
//!
//! A request gets its user's permissions (`request.rs`), and goes to a page of a [`Section`]: one in
//! `routes.rs`, or a feature's. Each page is rendered on its own thread (`server.rs`), so the
//! node's loop never waits for it. Pages read through `store.rs`, which bounds their work and needs no
//! leader. A GET changes nothing, and the only background task samples metrics (`sampler.rs`).

mod chart;
mod check;
mod cross_site;
pub mod data;
mod error;
mod fields;
mod history;
mod key_text;
mod layout;
mod page_runtime;
mod pages;
mod peers;
mod permissions;
mod request;
mod routes;
mod sampler;
mod section;
mod server;
mod store;
mod summary;
pub mod widgets;

pub use check::{CHECKS_PATH, Check};
pub use error::PageError;
pub use fields::{Fields, Link};
pub use layout::Page;
pub use request::PageRequest;
pub use section::{Section, menu};
pub use server::{PROTOCOL, routes};
pub use summary::{Finding, Summary, Tile};
pub use synod_alerts::doctor::Finding as CheckFinding;

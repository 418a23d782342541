//! Services find each other: a registry over [`Kv`](synod_client::Kv), so on this node, a cluster, or an
//! etcd.
//!
//! `instance.rs` and `check.rs` are what somebody says of an instance, `listed.rs` what is known of it, and
//! `keys.rs` where that stands. `registry.rs` writes it; `catalog.rs` is all of it in memory, from which
//! every question is answered. `announcement.rs` keeps an instance while its process lives, `checker.rs`
//! probes, and `router.rs` knows when a drain is over.

mod announcement;
mod catalog;
mod check;
mod checker;
mod error;
mod instance;
pub mod keys;
mod listed;
mod registry;
mod router;
mod streak;
mod sweep;

pub use announcement::Announcement;
pub use catalog::{Catalog, Service, View};
pub use check::{Check, Probe, Status, Verdict};
pub use checker::Prober;
pub use error::RegistryError;
pub use instance::Instance;
pub use listed::Listed;
pub use registry::Registry;
pub use router::{Router, RouterNote, Routes};

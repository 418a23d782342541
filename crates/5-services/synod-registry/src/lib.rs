//! A service registry on [`Kv`](synod_client::Kv), so it runs on an embedded node, a cluster or etcd.
//!
//! `instance.rs` and `check.rs` define an instance, `instance_record.rs` adds its state, and `keys.rs` has
//! the key layout. `registry.rs` performs writes, and `catalog.rs` is the in-memory copy that serves all
//! queries. `announcement.rs` keeps an instance registered while its process is alive, `checker.rs` runs
//! health checks, `router.rs` detects when a drain is complete, and `users_call.rs` asks a node about that.

mod announcement;
mod catalog;
mod check;
mod checker;
mod deprecated;
mod error;
mod instance;
mod instance_record;
pub mod keys;
mod reaper;
mod registry;
mod router;
mod status_counter;
mod users_call;

pub use announcement::Announcement;
pub use catalog::{Catalog, Service, View};
pub use check::{Check, CheckResult, Probe, Status};
pub use checker::Prober;
pub use error::RegistryError;
pub use instance::Instance;
pub use instance_record::InstanceRecord;
pub use registry::Registry;
pub use router::{Router, RouterStatus, Routes};
pub use users_call::USERS_PATH;

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::{Listed, RouterNote, Verdict};

//! Continuous backup, from which a cluster is restored as of any moment.
//!
//! One node's [`Shipper`] copies the committed entries of all groups into a *chain* of log files. Every few
//! seconds a file ends at a *cut*: the log positions of one moment. A *base* has the state of every group at
//! some earlier position. A [`Listing`] of the files tells which cuts can be restored, and a [`Replay`]
//! applies the log files to a base. `synod-archive` stores the files. `DESIGN.md` has the reasons.

mod base;
mod catalog;
mod chain;
mod cut;
mod error;
mod files;
mod listing;
mod names;
mod replay;
mod shipper;

pub use base::{CapturedBase, PendingBase};
pub use catalog::{catalog_records, put_all, write_catalog};
pub use chain::{CHAIN_KEY, Chain};
pub use cut::newest_moment_ms;
pub use error::ShipError;
pub use files::{BaseHeader, LogFile, LogHeader, LogStore};
pub use listing::{Listing, Plan, PlanError, TimeRange};
pub use names::{BaseName, ChainId, End, LogName};
pub use replay::{Replay, ReplayError};
pub use shipper::{Pace, Shipper};

//! Keeps a restored cluster from acting in the name of an original that is still alive.
//!
//! A restore writes a record (`record.rs`, `restoring.rs`), and the nodes keep their `OutsideGate` closed
//! while it exists. They delete it if they find no original (`decision.rs`). Otherwise the cluster is a copy,
//! and only a promotion deletes the record (`api.rs`).

mod api;
mod decision;
mod record;
mod restoring;

pub(crate) use api::start;
pub use api::{COPY_METRIC, PROMOTE_PATH, Promoted};
pub(crate) use decision::state_at_start;
pub(crate) use restoring::{FINDING_FILE, record_original};

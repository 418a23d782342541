//! Tasks for later: a durable queue over [`Kv`](synod_client::Kv), so on this node, a cluster, or an etcd.
//!
//! A task is done at least once, and by one worker at a time as long as that one's lease lives: one whose
//! worker dies comes back. It can wait for a time and for other tasks, is tried again with longer and longer
//! pauses, and ends among the dead letters if it never succeeds.
//!
//! `task.rs` is what a task is, `keys.rs` where it stands while it waits, runs or is dead. `queue.rs` puts
//! tasks in and looks at them, `worker.rs` does them, `taken.rs` is for those who do them elsewhere. Each
//! claims (`claim.rs`), ends (`ending.rs`), and keeps house (`upkeep.rs`). Many waiting tasks share a key
//! (`bundle.rs`). Invalid records are moved out of the way (`damaged.rs`).

mod bundle;
mod claim;
mod cron;
mod damaged;
mod ending;
mod keys;
mod limits;
mod queue;
mod taken;
mod task;
mod txn;
mod upkeep;
mod worker;

pub use cron::CronEntry;
pub use limits::Limits;
pub use queue::{Queue, TaskCounts, TaskError, TaskState};
pub use taken::Taken;
pub use task::{NewTask, Task};
pub use worker::WorkerOptions;

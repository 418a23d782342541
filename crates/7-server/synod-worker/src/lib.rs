//! Jobs on this node: a worker and a candidate for coordinator, while there is a job; nothing otherwise.
//!
//! What is decided, and what the records look like, is in `synod_jobs::cluster`. Here are the watch that
//! feeds it (`service/`), the threads that tasks run on (`threads.rs`), the HTTP that map outputs travel
//! by (`serve.rs`, `fetch.rs`, `ahead/`), the client's side (`submit.rs`), what jobs read that is no file
//! (`stores/`), and the files that come with a job (`sending.rs`, `file_cache.rs`). What people see is in
//! `page/`; `worker.rs` gives all that to the server. Who may submit which job is in `permissions.rs`.

mod ahead;
mod failpoints;
mod fetch;
mod file_cache;
mod folders;
mod following;
mod host;
mod memory;
mod metrics;
mod options;
mod page;
mod permissions;
mod pool;
mod query;
mod records;
mod retry;
mod sending;
mod serve;
mod service;
mod stores;
mod submit;
mod task_log;
mod threads;
mod worker;

#[cfg(test)]
mod tests;

pub use metrics::JobMetrics;
pub use options::{JobsOptions, TooLittleMemory};
pub use permissions::check_job_records;
pub use query::{read_job, read_jobs};
pub use stores::{local_stores, local_stores_with, stores_of_job};
pub use submit::{
    Cancelling, SubmitError, cancel_job, follow_job, retry_job, retry_job_with, submit, submit_job,
    submit_job_with, submit_with, wait_for_job,
};
pub use worker::{FIRST_REQUEST_TIMEOUT, Worker, status_pages};

use service::{JobService, NodeFacts};

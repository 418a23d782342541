//! Runs MapReduce jobs on a node. While a job is active, the node is a worker and a candidate for
//! coordinator; otherwise it is idle.
//!
//! The decisions and the record formats are in `synod_jobs::cluster`. This crate has the watch that drives
//! them (`service/`), task threads (`threads.rs`), the HTTP shuffle (`serve.rs`, `fetch.rs`, `ahead/`), the
//! client side (`submit.rs`), stores other than files (`stores/`), files submitted with a job (`sending.rs`,
//! `file_cache.rs`), status pages (`page/`), and authorization (`permissions.rs`, `access/`). `worker.rs`
//! is the server's entry point.

mod access;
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
mod redaction;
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

pub use access::{AccessError, JOB_TOKEN_HEADER, RemoteAccess, TokenIssuer, has_job_permissions};
pub use memory::half_of_this_machine;
pub use metrics::JobMetrics;
pub use options::{JobsOptions, TooLittleMemory};
pub use permissions::check_job_records;
pub use query::{read_job, read_jobs, read_jobs_within, unfinished_jobs_using};
pub use redaction::redact_row;
pub use service::JOBS_PAUSED_KEY;
pub use stores::{
    ClusterData, Folder, HeldSnapshot, NewFile, fix_topic_offsets, local_stores, local_stores_with,
    open_bucket_folder, stores_of_job,
};
pub use submit::{
    Cancelling, SubmitError, TEAM_VARIABLE, cancel_job, follow_job, retry_job, retry_job_with,
    submit, submit_job, submit_job_with, submit_with, wait_for_job,
};
pub use worker::{FIRST_REQUEST_TIMEOUT, Worker, status_pages};

use service::{JobService, NodeFacts};
